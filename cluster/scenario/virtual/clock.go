package virtual

import (
	"context"
	"time"
)

// drainTicks is how many ticks Advance runs at each deadline so that in-flight messages can arrive.
const drainTicks = 40

// Advance implements world.World. It jumps to the earliest deadline in any Region, runs the work
// that is due, lets replication proceed, and repeats.
func (w *World) Advance(ctx context.Context, d time.Duration) error {
	w.drain(ctx)
	target := w.offset + d.Milliseconds()
	for w.offset < target {
		next := target
		for _, s := range w.regions {
			l := s.leader()
			if l == nil {
				continue
			}
			if c := l.core.ReadClock(); c.Next != nil {
				if at := c.Offset + max(c.Next.At-c.Now, 1); at > w.offset {
					next = min(next, at)
				}
			}
		}
		w.offset = next
		for _, s := range w.regions {
			l := s.leader()
			if l == nil {
				continue // syncClock updates the Region's next leader
			}
			if err := l.core.AdvanceClock(ctx, w.offset); err != nil {
				return err
			}
			l.core.RunDue(ctx)
		}
		w.drain(ctx)
	}
	return ctx.Err()
}

// drain runs the simulation for drainTicks ticks to deliver in-flight messages.
func (w *World) drain(ctx context.Context) {
	for range drainTicks {
		w.tick(ctx)
	}
}
