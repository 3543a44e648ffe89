package virtual

import (
	"context"
	"slices"
	"time"
)

// How long Advance lets replication run, before it moves the clock and at each deadline. The last two are the limits
// of a real cluster.
const (
	minDrain     = 2 * time.Second
	stallTimeout = 10 * time.Second // without progress
	maxDrain     = 10 * time.Minute
)

// Advance implements world.Backend. It jumps to the earliest deadline in any Region, runs the work
// that is due, lets replication finish, and repeats.
func (w *Backend) Advance(ctx context.Context, d time.Duration) error {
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
func (w *Backend) nextDeadline(limit int64) int64 {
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

// drain runs the simulation until replication has finished or stalled. Otherwise the next jump of the clock could
// make a handoff time out.
func (w *Backend) drain(ctx context.Context) {
	start := w.time()
	lastProgress := start
	defer func() { w.discountIdle(w.time() - lastProgress) }()
	for w.time()-start < maxDrain && w.time()-lastProgress < stallTimeout {
		received := w.received
		w.tick(ctx)
		if w.received > received {
			lastProgress = w.time()
		}
		if w.time()-start >= minDrain && !slices.ContainsFunc(w.regions, (*simRegion).replicating) {
			return
		}
	}
}

// replicating reports whether the Region has an update that can arrive before the clock moves on or a step ends a
// fault.
func (s *simRegion) replicating() bool {
	leader := s.leader()
	if leader == nil {
		return false
	}
	for _, lag := range (relayNotifier{leader}).Lag() {
		peer := s.backend.region(lag.To).leader()
		if peer == nil || lag.Paused || lag.PendingKeys <= lag.DelayedKeys+lag.AckedKeys {
			continue
		}
		out, back := s.backend.link(leader.name, peer.name), s.backend.link(peer.name, leader.name)
		healed := out == link{} && back == link{} // the next probe will bring the link up
		if !out.severed && !back.severed && (lag.LinkUp || healed) {
			return true
		}
	}
	return false
}
