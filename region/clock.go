package region

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meridian-kms/meridian/keyengine"
)

// How often a node samples the voters' clocks, and how long it waits for their responses.
const (
	clockInterval = 30 * time.Second
	clockTimeout  = 500 * time.Millisecond
)

// Clock is one node's estimate of Region time, the adjustable clock that a Region's nodes share, in
// Unix milliseconds.
//
// It is the last sampled median of a quorum's wall clocks, plus the monotonic time since that
// sample, plus the offset logged by AdvanceClock. The median keeps a single node with a wrong clock
// from deleting keys early.
type Clock struct {
	wall   func() time.Time
	offset func() int64 // milliseconds, read from the replicated state

	mu      sync.Mutex
	base    int64     // Unix milliseconds at the last sample
	sampled time.Time // local time of the last sample, with its monotonic reading

	checked    atomic.Pointer[time.Time] // local time at which the last finished call of correct began
	suspect    atomic.Bool               // no quorum has responded since startup, or since the wall clock jumped
	correcting singleflight.Group
}

// NewClock returns a Clock that follows the local wall clock, plus offset, until its first sample.
func NewClock(wall func() time.Time, offset func() int64) *Clock {
	now := wall()
	c := &Clock{wall: wall, offset: offset, base: now.UnixMilli(), sampled: startOfMillisecond(now)}
	c.checked.Store(&now)
	return c
}

// startOfMillisecond returns the instant at which t.UnixMilli() began. Unlike Truncate, it keeps the monotonic reading.
func startOfMillisecond(t time.Time) time.Time {
	return t.Add(-(time.Duration(t.Nanosecond()) % time.Millisecond))
}

// Now returns the Region time in Unix milliseconds. The result is never less than last.
func (c *Clock) Now(last int64) int64 {
	offset := c.offset() // reads the store, so call it outside the lock
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(last, c.base+c.wall().Sub(c.sampled).Milliseconds()+offset)
}

// Sample sets the clock to the lower median of a quorum's readings. It sorts readings in place.
func (c *Clock) Sample(readings []int64) { c.setToMedian(readings, c.wall()) }

// setToMedian is like Sample, for readings that were taken at the local time at.
func (c *Clock) setToMedian(readings []int64, at time.Time) {
	slices.Sort(readings)
	median := readings[(len(readings)-1)/2]
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base, c.sampled = median, startOfMillisecond(at)
}

// sample sets the clock from this node's wall clock and those returned by readPeers. It returns
// false, leaving the clock unchanged, if there are fewer than quorum readings in total.
func (c *Clock) sample(ctx context.Context, readPeers func(context.Context) []int64, quorum int) bool {
	readings, at := c.read(ctx, readPeers)
	if len(readings) < quorum {
		return false
	}
	c.setToMedian(readings, at)
	return true
}

// read returns the wall clocks of this node and of the peers that respond within clockTimeout, and the local
// time at which it finished.
//
// A peer's reading is already old when it arrives. If this node's clock showed the same time at some point of the
// round trip, the two agree as far as can be measured, and the current local reading replaces the peer's. Regions
// on one machine therefore have the same time. A fast local clock gains at most the request's travel time this way.
func (c *Clock) read(ctx context.Context, readPeers func(context.Context) []int64) (readings []int64, at time.Time) {
	ctx, cancel := context.WithTimeout(ctx, clockTimeout)
	defer cancel()
	began := time.Now()
	readings = readPeers(ctx)
	at = c.wall()
	rtt := min(time.Since(began), clockTimeout) // neither a jump of the wall clock nor a pause widens the interval
	sent, received := at.Add(-rtt).UnixMilli(), at.UnixMilli()
	for i, reading := range readings {
		if sent <= reading && reading <= received {
			readings[i] = received
		}
	}
	return append(readings, received), at
}

// AdvanceClock raises the Region's clock offset to offset milliseconds and must be called on the
// leader. It returns once the change is applied locally, without waiting for the scheduled work
// that becomes due. An offset at or below the current one is a no-op, but a negative one is an
// error.
func (r *Region) AdvanceClock(ctx context.Context, offset int64) error {
	return r.StepClock(ctx, offset, 0)
}

// StepClock is like [Region.AdvanceClock], for one step of an advance that ends at the offset target.
func (r *Region) StepClock(ctx context.Context, offset, target int64) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	if offset < 0 || offset > r.view().ClockOffset() {
		step := keyengine.AdvanceClock{Offset: offset, Target: target}
		if err := r.proposeInternal(ctx, p, step, nil); err != nil {
			return err
		}
	}
	r.wakeScheduler()
	if r.relay != nil {
		r.relay.TimeMoved()
	}
	return nil
}

// ClockStatus reports the time on the Region's adjustable clock and the next scheduled task, such
// as a key rotation or deletion.
type ClockStatus struct {
	Now     int64           // Unix milliseconds
	Offset  int64           // milliseconds ahead of the nodes' wall clocks
	Overdue bool            // some scheduled work is due but has not run yet
	Next    *keyengine.Work // earliest future work, or nil
	// FirstOverdue is the key with the oldest overdue work. It changes as the work proceeds.
	FirstOverdue keyengine.Ref
}

// ReadClock returns the time on the Region's adjustable clock and the next scheduled task, such as
// a key rotation, as seen by this node.
func (r *Region) ReadClock() (c ClockStatus) {
	c.Now = r.Now()
	r.snapshot(func(v *keyengine.View) {
		c.Offset = v.ClockOffset()
		for w := range v.ScheduledWork(c.Now + 1) {
			if key, _ := v.Family(w.Ref); key.Halted == "" {
				c.Next = &w
				break
			}
		}
		for ref := range v.Due(c.Now) {
			until, waits := v.HandoffDeadline(ref, c.Now, r.timeoutOfHandoff(v, ref))
			if !waits {
				c.Overdue = true
				c.FirstOverdue = ref
				break
			}
			c.keepEarliest(keyengine.Work{Ref: ref, At: until, What: "end of the hand-off"})
		}
	})
	for _, l := range r.Lag() {
		if l.NextDueMillis > c.Now && !l.Paused && l.LinkUp {
			what := "replication to " + l.To + ", delayed by the lag profile"
			c.keepEarliest(keyengine.Work{At: l.NextDueMillis, What: what})
		}
	}
	return c
}

// keepEarliest makes the scheduled task w the next one (c.Next) if it is due before the current
// one.
func (c *ClockStatus) keepEarliest(w keyengine.Work) {
	if c.Next == nil || w.At < c.Next.At {
		c.Next = &w
	}
}
