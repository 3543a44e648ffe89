package region

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/internal/clockvote"
)

// ClockHealth holds the problems that a node has found by comparing its clocks with the other voters'.
type ClockHealth struct {
	// TimeConflict describes the clocks while no majority agrees on Region time. A leader then writes nothing.
	TimeConflict string
	// ClockConflict describes the system clocks while this node's differs from another, and no majority confirms it.
	ClockConflict string
	// Outvoted means that a majority contradicts this node's system clock, so the node rejects valid signatures.
	Outvoted bool
}

// ClockHealth returns the current problems with the clocks.
func (st *state) ClockHealth() ClockHealth {
	st.clock.mu.Lock()
	defer st.clock.mu.Unlock()
	return st.clock.health
}

// checkSystemClockLocked updates c.health from a vote. An outvoted clock stays so until a majority confirms it.
func (c *Clock) checkSystemClockLocked(v *clockVote) {
	if v.system.IsZero() {
		return
	}
	var others []clockvote.Interval
	for _, reading := range v.readings[1:] {
		others = append(others, reading.system)
	}
	var kept time.Time
	if !c.systemConfirmed.IsZero() {
		kept = c.systemConfirmed.Add(v.system.Sub(c.systemConfirmed)) // Sub uses the monotonic readings
	}

	switch clockvote.Classify(clockvote.At(v.system), kept, others, v.quorum()) {
	case clockvote.Confirmed:
		c.systemConfirmed = v.system
		c.health.ClockConflict = ""
		c.health.Outvoted = false
	case clockvote.Outvoted:
		c.health.ClockConflict = v.describeSystemClocks()
		c.health.Outvoted = true
	case clockvote.Disputed:
		if v.complete {
			c.health.ClockConflict = v.describeSystemClocks()
		}
	case clockvote.Unknown:
	}
}

// describeSystemClocks lists the clocks by which the nodes check signatures.
func (v *clockVote) describeSystemClocks() string {
	return v.describe(func(reading clockReading) clockvote.Interval { return reading.system })
}

// describeClocks lists the clocks from which Region time is taken.
func (v *clockVote) describeClocks() string {
	return v.describe(func(reading clockReading) clockvote.Interval { return reading.ballot.Clock })
}

// describe lists one clock of each node.
func (v *clockVote) describe(clock func(clockReading) clockvote.Interval) string {
	var parts []string
	for _, reading := range v.readings {
		parts = append(parts, reading.node+" shows "+clock(reading).Latest.UTC().Format(time.RFC3339))
	}
	slices.Sort(parts)
	if missing := v.voters - len(v.readings); missing > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d did not respond", missing, v.voters))
	}
	return strings.Join(parts, ", ")
}

// reportClockHealth logs the problems that are new since before.
func (r *Region) reportClockHealth(before ClockHealth) {
	h := r.ClockHealth()
	if h.TimeConflict != "" && before.TimeConflict == "" {
		r.Logger.Warn("no majority of the nodes agrees on the time; writes wait if this node leads",
			"clocks", h.TimeConflict)
	}
	if h.Outvoted && !before.Outvoted {
		r.Logger.Warn("this node's system clock is wrong; it is not ready until that is set", "clocks", h.ClockConflict)
	}
}

// yieldIfOutvoted transfers leadership whenever this node's system clock is outvoted, until ctx is done. The leader
// verifies the signature of each forwarded request again, and so would reject all of the Region's writes.
func (r *Region) yieldIfOutvoted(ctx context.Context) {
	for ctx.Err() == nil {
		voted := r.clock.agreed.Wait()
		if r.ClockHealth().Outvoted {
			r.stepDown(ctx)
			wake.Sleep(ctx, clockRetryInterval)
			continue
		}
		select {
		case <-voted:
		case <-ctx.Done():
		}
	}
}

// maxClockWait limits how long a client's write waits for agreement on the time. It leaves a forwarding node, which
// may first have had to find the leader, the time to pass the error on.
const maxClockWait = maxRequestTime - leaderTimeout - 2*time.Second

// awaitAgreedTime holds a client's write for proposer p while the time is in doubt. The proposer would wait too,
// but the client would then get an error that calls the Region overloaded.
func (w *writer) awaitAgreedTime(ctx context.Context, p *proposer) error {
	if w.manual || !w.clock.inDoubt() {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, maxClockWait)
	defer cancel()
	w.clock.await(waiting, p.stopped)
	if waiting.Err() == nil {
		return nil
	}
	if w.proposer.Load() != p {
		return eventlog.ErrNotLeader
	}
	return kmsapi.Errorf(kmsapi.KMSInternalException,
		"Region %s accepts no writes until a majority of its nodes' clocks agree within five minutes: %s. "+
			"Set the wrong clock, or bring back the missing nodes.",
		w.Place.Region, cmp.Or(w.ClockHealth().TimeConflict, "too few nodes have responded"))
}

// lag returns how far the agreed time is behind the local wall clock.
func (c *Clock) lag() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.wall()
	return now.Round(0).Sub(c.estimateLocked(now))
}

// checkOwnClock fails a client's write if this node's system clock is outvoted, or has lost a dispute to an earlier
// time. The signature has shown that the client's clock agrees with it, so the agreed time may be the wrong one, as
// after a sleep that stopped a peer's clock.
func (w *writer) checkOwnClock() error {
	clocks := w.ClockHealth()
	lostDispute := clocks.ClockConflict != "" && w.clock.lag() > clockvote.Tolerance
	if !clocks.Outvoted && !lostDispute {
		return nil
	}
	return kmsapi.Errorf(kmsapi.KMSInternalException,
		"The leader of Region %s accepts no writes, because its clock is over five minutes from the other nodes': %s. "+
			"Set the wrong clock.",
		w.Place.Region, clocks.ClockConflict)
}
