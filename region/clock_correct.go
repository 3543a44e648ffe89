package region

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/region/internal/clockvote"
)

// Between votes, a Clock follows the monotonic clock, which stops while the machine sleeps. On waking, the node
// sees its wall clock jump, just as if someone had set it wrongly. Only the other nodes' clocks can tell the two
// cases apart, so a jump puts the time in doubt until a vote that began after it ends in agreement.

// jumpTolerance is the largest jump of the wall clock that waits for the next periodic vote.
const jumpTolerance = time.Second

// jump returns how much the wall clock has gained on the monotonic clock between two local times.
func jump(from, to time.Time) time.Duration {
	return to.Round(0).Sub(from) - to.Sub(from) // Round strips the monotonic reading
}

// inDoubt reports whether the time lacks a quorum's agreement. It also notices a jump of the wall clock.
func (c *Clock) inDoubt() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteJumpLocked()
	return !c.confirmed
}

func (c *Clock) noteJumpLocked() {
	now := c.wall()
	if jump(c.checked, now).Abs() > jumpTolerance {
		c.checked = now
		c.jumpedAt = time.Now()
		c.doubtLocked()
	}
}

// doubt withdraws the last agreement, and asks for a vote.
func (c *Clock) doubt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.doubtLocked()
}

func (c *Clock) doubtLocked() {
	c.confirmed = false
	c.obsolete = c.votes
	c.requestVote()
}

// requestVote wakes watchClock.
func (c *Clock) requestVote() {
	select {
	case c.voteWanted <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// await waits until the time is not in doubt, ctx is done, or stop, which may be nil, is closed.
func (c *Clock) await(ctx context.Context, stop <-chan struct{}) {
	for c.inDoubt() {
		agreed := c.agreed.Wait()
		if !c.inDoubt() { // the agreement came before the subscription
			return
		}
		select {
		case <-agreed:
		case <-stop:
			return
		case <-ctx.Done():
			return
		}
	}
}

// correctClockAfterJump delays a request until the vote after a jump has ended, but not beyond clockTimeout after
// that jump. Reads then go on with the time that the node has kept.
func (r *Region) correctClockAfterJump() {
	if r.manual || !r.clock.inDoubt() {
		return
	}
	r.clock.mu.Lock()
	deadline := r.clock.jumpedAt.Add(clockTimeout)
	r.clock.mu.Unlock()

	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	r.clock.await(ctx, nil)
}

// ballot returns this node's part in a vote, at the local time now.
func (c *Clock) ballot(now time.Time) clockvote.Ballot {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := clockvote.Ballot{Clock: clockvote.At(now)}
	if c.everAgreed {
		b.Kept = c.estimateLocked(now)
		b.Jumped = jump(c.sampled, now) > clockvote.Tolerance
	}
	return b
}

// beginVote returns the number and the local time of a new vote.
func (c *Clock) beginVote() (number uint64, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteJumpLocked()
	c.votes++
	return c.votes, c.wall()
}

// correct applies what vote v has found so far, unless v is obsolete. It reports whether the time moved noticeably.
func (c *Clock) correct(v *clockVote) (moved bool) {
	result := v.result()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteJumpLocked()
	if v.number <= c.obsolete {
		return false
	}
	c.checkSystemClockLocked(v)

	hasQuorum := !result.Time.IsZero()
	if result.Agreed || (hasQuorum && !c.everAgreed) {
		moved = result.Time.Sub(c.estimateLocked(v.began)).Abs() > jumpTolerance
		c.base, c.sampled = result.Time, v.began
	}

	switch {
	case result.Agreed:
		c.confirmed = true
		c.everAgreed = true
		c.checked = v.began
		c.obsolete = v.number - 1
		c.health.TimeConflict = ""
		c.agreed.Broadcast()
	case hasQuorum || !c.confirmed: // unreachable peers alone do not withdraw an agreement
		c.confirmed = false
		c.health.TimeConflict = v.describeClocks()
	}
	return moved
}
