package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
)

// Lag fetches each Region's outgoing replication lag from its leader. Regions that do not respond
// are listed in silent.
func (c *Client) Lag(ctx context.Context) (lags view.Lags, silent []string) {
	c = c.reloaded() // membership can change while a caller polls
	regions, _ := c.regions(nil)
	responses, silent, _ := queryRegions(ctx, regions, c.Leader, adminTimeout, (*control.Client).Lag)
	return append(view.Lags{}, slices.Concat(responses...)...), silent
}

// AwaitConverged waits until all replication links are up and no Region has pending replication. It
// returns ErrUnknown if ctx is done first.
func (c *Client) AwaitConverged(ctx context.Context) (view.Lags, error) {
	lags, missing, _ := await(ctx, func(ctx context.Context) (view.Lags, string, error) {
		lags, silent := c.Lag(ctx)
		return lags, lags.Missing(silent), nil
	})
	if missing != "" {
		return lags, fmt.Errorf("%w: not converged: %s", ErrUnknown, missing)
	}
	return lags, nil
}

// await calls poll until it reports nothing missing twice in a row. One clean result is not enough,
// because an update can move between Regions while their leaders are being queried. After ctx's
// deadline, await polls once more with a fresh timeout so that it never returns a partial result.
func await[T any](ctx context.Context, poll func(context.Context) (T, string, error)) (seen T, missing string, err error) {
	for clean := 0; clean < 2; {
		last := ctx.Err() != nil
		reqCtx, cancel := ctx, context.CancelFunc(func() {})
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			reqCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), adminTimeout)
		}
		start := time.Now()
		seen, missing, err = poll(reqCtx)
		cancel()
		if ctx.Err() != nil && !last {
			continue
		}
		if clean++; missing != "" {
			clean = 0
		}
		switch {
		case err != nil:
			return seen, missing, err
		case last && clean < 2:
			return seen, cmp.Or(missing, "the timeout expired before convergence could be confirmed"), nil
		case clean < 2: // back off after a slow poll: a leader cannot replicate while it counts its backlog
			_ = Wait(ctx, min(max(100*time.Millisecond, 10*time.Since(start)), time.Second))
		}
	}
	return seen, "", nil
}
