package region

import (
	"context"
	"slices"
	"time"
)

// Between samples, a Clock follows the monotonic clock, which stops while the machine sleeps. On waking, the node
// sees its wall clock jump, just as if someone had set it wrongly. Only the other nodes' clocks can tell the two
// cases apart, so a jump makes the node read them.

const (
	clockTolerance   = time.Second // smaller errors and jumps are left alone
	jumpPollInterval = time.Second
)

// initClock sets Region time before a follower serves its first request. Until then, the node has only its own wall
// clock, and one that is ahead would expire imported key material early. Without a quorum, watchClock tries again.
func (r *Region) initClock(ctx context.Context) {
	if r.proposer.Load() != nil { // a leader has just sampled the clocks
		return
	}
	sampled := r.sampleClock(ctx)
	if !sampled {
		r.clock.suspect.Store(true)
	}
}

// watchClock corrects Region time after each jump of the wall clock, until ctx is done. A follower also corrects
// it periodically, because it does not notice when the other nodes' clocks are set.
func (r *Region) watchClock(ctx context.Context) {
	last := time.Now()
	every(ctx, jumpPollInterval, func() {
		due := time.Since(last) >= clockInterval && r.proposer.Load() == nil // the leader runs resampleClock
		if due || r.clock.jumped() || r.clock.suspect.Load() {
			last = time.Now()
			r.correctClock(ctx)
		}
	})
}

// correctClockAfterJump delays a request that arrives before watchClock has handled a jump, for up to clockTimeout.
func (r *Region) correctClockAfterJump() {
	if r.clock.jumped() {
		r.correctClock(context.Background()) // other requests share the result
	}
}

// correctClock compares Region time with the voters' clocks. Concurrent calls share one comparison.
func (r *Region) correctClock(ctx context.Context) {
	_, _, _ = r.clock.correcting.Do("", func() (any, error) {
		clocks := len(r.neighbours.Load().OtherVoters) + 1 // a read replica's own clock counts too
		moved := r.clock.correct(ctx, r.otherClocks, clocks/2+1)
		if moved && r.relay != nil {
			r.relay.TimeMoved()
		}
		return nil, nil
	})
}

// jumped reports whether the wall clock has moved relative to the monotonic clock since the last call of correct.
func (c *Clock) jumped() bool {
	checked := *c.checked.Load()
	now := c.wall()
	wallElapsed := now.Round(0).Sub(checked) // Round strips the monotonic reading
	return (wallElapsed - now.Sub(checked)).Abs() > clockTolerance
}

// correct clamps the clock to this node's wall clock and those returned by readPeers, if they are a quorum. It
// reports whether the clock moved.
func (c *Clock) correct(ctx context.Context, readPeers func(context.Context) []int64, quorum int) (moved bool) {
	began := c.wall()
	defer c.checked.Store(&began)
	if c.jumped() {
		c.suspect.Store(true)
	}
	readings, _ := c.read(ctx, readPeers)
	if len(readings) < quorum {
		return false
	}
	c.suspect.Store(false)
	return c.clamp(readings)
}

// clamp moves the clock into the interval from the lower to the upper median of readings, and reports whether it
// moved. If one of several readings is wrong, the true time is still in that interval, so the clock never gets worse.
func (c *Clock) clamp(readings []int64) (moved bool) {
	slices.Sort(readings)
	n := len(readings)
	lower, upper := readings[(n-1)/2], readings[n/2]
	c.mu.Lock()
	defer c.mu.Unlock()
	estimate := c.base + c.wall().Sub(c.sampled).Milliseconds()
	shift := min(max(estimate, lower), upper) - estimate
	if max(shift, -shift) <= clockTolerance.Milliseconds() {
		return false
	}
	c.base += shift
	return true
}
