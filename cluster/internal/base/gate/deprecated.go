package gate

import (
	"context"
	"time"
)

// Although this package is internal, these methods are released API: frontdoor.Door.Gate returns a Gate.

// Deprecated: Use [Gate.TryEnterOutside] with a nil scope.
func (g *Gate) TryEnter() bool { return g.TryEnterOutside(nil) }

// Deprecated: Use [Gate.LeaveOutside] with a nil scope.
func (g *Gate) Leave() { g.LeaveOutside(nil) }

// Deprecated: Use [Gate.AwaitOpenFor] with a nil function.
func (g *Gate) AwaitOpen(ctx context.Context, timeout time.Duration) error {
	return g.AwaitOpenFor(ctx, timeout, nil)
}
