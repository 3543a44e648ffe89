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
func (be *Backend) Advance(ctx context.Context, d time.Duration) error {
	be.drain(ctx)
	target := be.offset + d.Milliseconds()
	for be.offset < target {
		be.offset = be.nextDeadline(target)
		for _, s := range be.regions {
			l := s.leader()
			if l == nil {
				continue // syncClock updates the Region's next leader
			}
			if err := l.core.StepClock(ctx, be.offset, target); err != nil {
				return err
			}
			l.core.RunDue(ctx)
		}
		be.drain(ctx)
	}
	return ctx.Err()
}

// nextDeadline returns the clock offset at which work is next due in any Region, or limit if that
// comes first.
func (be *Backend) nextDeadline(limit int64) int64 {
	next := limit
	for _, s := range be.regions {
		l := s.leader()
		if l == nil {
			continue
		}
		if c := l.core.ReadClock(); c.Next != nil {
			if at := c.Offset + max(c.Next.At-c.Now, 1); at > be.offset {
				next = min(next, at)
			}
		}
	}
	return next
}

// drain runs the simulation until replication has finished or stalled. Otherwise the next jump of the clock could
// make a handoff time out.
func (be *Backend) drain(ctx context.Context) {
	start := be.time()
	lastProgress := start
	defer func() { be.discountIdle(be.time() - lastProgress) }()
	for be.time()-start < maxDrain && be.time()-lastProgress < stallTimeout {
		received := be.received
		be.tick(ctx)
		if be.received > received {
			lastProgress = be.time()
		}
		if be.time()-start >= minDrain && !slices.ContainsFunc(be.regions, (*simRegion).replicating) {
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
		if peer == nil || lag.Paused || lag.PendingKeys <= lag.DelayedKeys+lag.SaidKeys {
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
