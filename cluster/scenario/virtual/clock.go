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
		w.offset = w.nextDeadline(target)
		for _, s := range w.regions {
			l := s.leader()
			if l == nil {
				continue // syncClock updates the Region's next leader
			}
			if err := l.core.StepClock(ctx, w.offset, target); err != nil {
				return err
			}
			l.core.RunDue(ctx)
		}
		w.drain(ctx)
	}
	return ctx.Err()
}

// nextDeadline returns the clock offset at which work is next due in any Region, or limit if that
// comes first.
func (w *World) nextDeadline(limit int64) int64 {
	next := limit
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
	return next
}

// drain runs the simulation for drainTicks ticks to deliver in-flight messages.
func (w *World) drain(ctx context.Context) {
	for range drainTicks {
		w.tick(ctx)
	}
}
