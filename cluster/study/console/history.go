package console

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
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
	faults    map[uint64]bool // the fault history's entries that were added, and whether their ends were
	logs      string          // the logIdentity that history was read from
	stop      context.CancelFunc
	idleTimer *time.Timer // stops the tailing when idle; nil before first use
}

// logIdentity changes when a Region is added, restored, or reset, which gives it a new NATS key.
func logIdentity(file *layout.Cluster) string {
	var id strings.Builder
	for _, r := range file.Regions {
		fmt.Fprintln(&id, r.Name, r.Life, r.NKey)
	}
	return id.String()
}

// dataIdentity changes with a reset or a purge, so that an open page can say why its history starts over. Unlike
// logIdentity, it outlasts a recovery and a new Region.
func dataIdentity(file *layout.Cluster) string {
	publicKeys := file.Regions[0].SigningKeys() // newest first
	return fmt.Sprintf("%s %.8x", file.ID, publicKeys[len(publicKeys)-1])
}

// follow returns the console's history, a list of recent events and failed requests. It tails the Regions'
// event and audit logs into it until ctx is canceled or follow has not been called for idleTimeout. It starts
// a new history if the logs were replaced, because an entry links to the state at its time, which a recovery can
// lose too.
func (t *historyTail) follow(ctx context.Context, c *client.Client) (*page.History, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	logs := logIdentity(c.Layout) // changes when a Region is added, restored or reset
	tailing := false
	if t.idleTimer != nil {
		tailing = t.idleTimer.Reset(idleTimeout) // false if the timer has fired and stopped the tailing
	}
	if !tailing || logs != t.logs {
		t.restart(ctx, c)
		t.logs = logs
	}
	return t.history, nil
}

// restart stops any tailing, and starts to tail all Regions' audit and event logs into a new history. That
// continues in the background until ctx is canceled, t.idleTimer fires or the event stream ends. The caller
// holds t.mu.
func (t *historyTail) restart(ctx context.Context, c *client.Client) {
	if t.idleTimer != nil { // nil before the first start
		t.idleTimer.Stop()
		t.stop()
	}
	ctx, cancel := context.WithCancel(ctx)
	history := page.NewHistory(maxRecent)
	history.Source = dataIdentity(c.Layout)
	t.faults = nil // the new history has no lines about faults yet
	t.history = history
	t.stop = cancel
	t.idleTimer = time.AfterFunc(idleTimeout, cancel)
	go func() {
		_ = withoutNotes(c).Audit(ctx, client.AuditQuery{Follow: true, Failed: true}, func(r *audit.Record) error {
			history.AddRejected(r)
			return ctx.Err()
		}) // runs until ctx is canceled
	}()
	go func() {
		defer cancel() // ends the audit stream too
		var allRegions []string
		_ = c.Events(ctx, allRegions, adminapi.EventQuery{Follow: true, Raft: true}, func(e *timeline.Entry) error {
			history.Event(e)
			return ctx.Err()
		}) // runs until ctx is canceled
	}()
}
