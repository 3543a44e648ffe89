package console

import (
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console/page"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

const (
	// maxRecent is the maximum number of history entries sent to a browser.
	maxRecent = 10000
	// idleTimeout is how long the console keeps tailing the Regions' logs after the last request.
	idleTimeout = time.Minute
)

// historyTail collects recent events of all Regions in causal order.
type historyTail struct {
	mu        sync.Mutex
	history   *page.History
	idleTimer *time.Timer // stops the tailing when idle; nil before first use
}

// follow returns the history. It tails the event and audit logs in the background until ctx is
// canceled or follow has not been called for idleTimeout.
func (r *historyTail) follow(ctx context.Context, c *client.Client) (*page.History, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.idleTimer == nil || !r.idleTimer.Reset(idleTimeout) {
		ctx, cancel := context.WithCancel(ctx)
		history := page.NewHistory(maxRecent)
		r.history, r.idleTimer = history, time.AfterFunc(idleTimeout, cancel)
		go func() {
			_ = c.Audit(ctx, client.AuditQuery{Follow: true, Failed: true}, func(a *audit.Record) error {
				history.AddRejected(a)
				return ctx.Err()
			}) // runs until ctx is canceled
		}()
		go func() {
			defer cancel()
			_ = c.Events(ctx, nil, control.EventQuery{Follow: true}, func(e *timeline.Entry) error {
				history.Event(e)
				return ctx.Err()
			}) // runs until ctx is canceled
		}()
	}
	return r.history, nil
}
