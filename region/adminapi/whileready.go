package adminapi

import (
	"context"
	"time"
)

// Timing of [Client.WhileReady].
const (
	readyCheckInterval = time.Second
	readyCheckTimeout  = 2 * time.Second
	maxBusyTime        = time.Hour // ends a request that hangs in a node that is otherwise well
)

// WhileReady returns a context for a request whose duration depends on the Region's size or load. The context
// lasts for timeout, and then for as long as the node keeps reporting that it is ready. A busy node can
// therefore finish its work, which a retry would start over, and a dead or partitioned one is given up.
func (c *Client) WhileReady(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	end := time.Now().Add(maxBusyTime)
	timer := time.AfterFunc(timeout, func() {
		defer cancel(context.DeadlineExceeded)
		for time.Now().Before(end) && c.isReady(ctx) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(readyCheckInterval):
			}
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

func (c *Client) isReady(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readyCheckTimeout)
	defer cancel()
	s, err := c.Status(ctx)
	return err == nil && s.Ready
}
