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

// Lag asks the leader of each Region how far the others are behind. Silent names the Regions that did not answer.
func (c *Client) Lag(ctx context.Context) (lags view.Lags, silent []string) {
	c = c.again() // it may be asked for long
	regions, _ := c.regions(nil)
	answers, silent, _ := askEach(ctx, regions, c.Leader, adminTime, (*control.Client).Lag)
	return append(view.Lags{}, slices.Concat(answers...)...), silent
}

// AwaitConverged waits until every Region is connected to every other one and owes it nothing.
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

// await calls look until nothing is missing twice in a row, because a key may be on its way from one leader to the next between two
// answers. When the time of ctx is over, it looks once more with time of its own: the answer is never one that was cut short.
func await[T any](ctx context.Context, look func(context.Context) (T, string, error)) (seen T, missing string, err error) {
	for calm := 0; calm < 2; {
		last := ctx.Err() != nil
		asking, cancel := ctx, context.CancelFunc(func() {})
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			asking, cancel = context.WithTimeout(context.WithoutCancel(ctx), adminTime)
		}
		began := time.Now()
		seen, missing, err = look(asking)
		cancel()
		if ctx.Err() != nil && !last {
			continue
		}
		if calm++; missing != "" {
			calm = 0
		}
		switch {
		case err != nil:
			return seen, missing, err
		case last && calm < 2:
			return seen, cmp.Or(missing, "it was only just reached"), nil
		case calm < 2: // a leader that is far behind takes long to count, and sends nothing meanwhile
			_ = Wait(ctx, min(max(100*time.Millisecond, 10*time.Since(began)), time.Second))
		}
	}
	return seen, "", nil
}
