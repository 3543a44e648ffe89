// Package clockvote decides on which time the clocks of a Region's nodes agree. It reads no clock itself.
// region/DESIGN.md has the argument.
package clockvote

import (
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// Tolerance is how far apart clocks can be and still agree. Beyond it, their nodes cannot both accept a signature.
const Tolerance = sigv4.Skew

// precision is the error that is not worth waiting for another clock. It is also the most that a fast local clock
// can gain from a slow link.
const precision = 500 * time.Millisecond

// An Interval bounds what a clock showed when the vote began. For a peer's clock, it is as wide as the round trip.
type Interval struct{ Earliest, Latest time.Time }

// At returns the interval that holds only t, without its monotonic reading.
func At(t time.Time) Interval { return Interval{t.Round(0), t.Round(0)} }

// distance returns the gap between two intervals, or 0 if they overlap.
func (iv Interval) distance(interval Interval) time.Duration {
	return max(0, iv.Earliest.Sub(interval.Latest), interval.Earliest.Sub(iv.Latest))
}

// A Ballot is one node's part in a vote.
type Ballot struct {
	Clock Interval
	// Kept is the time of the node's last agreement plus the monotonic time since, or zero if it has had none.
	Kept time.Time
	// Jumped means that Clock has gained more than Tolerance on the monotonic clock since that agreement.
	Jumped bool
}

// A Result is the outcome of a vote.
type Result struct {
	// Time is when the vote began. Without agreement it is the lower median, which expires nothing early.
	Time   time.Time
	Agreed bool
	Final  bool // further ballots could not change Time noticeably
}

// Count returns the time on which quorum nodes agree. The first ballot is the local node's. The result is zero if
// there are fewer than quorum ballots.
func Count(ballots []Ballot, quorum int) Result {
	if len(ballots) < quorum {
		return Result{}
	}
	quorum = max(quorum, len(ballots)/2+1) // nodes that have yet to join may have responded too
	var clocks []Interval
	for _, b := range ballots {
		clocks = append(clocks, b.Clock)
	}
	own := ballots[0]
	kept := keptTime(ballots, quorum)
	if agree(clocks, quorum, Tolerance) {
		return Result{Time: pick(median(clocks, kept), own), Agreed: true, Final: agree(clocks, quorum, precision)}
	}

	// The kept time counts as one more clock.
	agreeing := near(clocks, At(kept))
	if !kept.IsZero() && len(agreeing)+1 >= quorum {
		return Result{Time: pick(median(agreeing, kept), own), Agreed: true}
	}
	return Result{Time: pick(median(clocks, time.Time{}), own)}
}

// keptTime returns the time that the nodes have kept, or zero if there is none to trust. A monotonic clock loses
// time while its machine sleeps, but never gains any, so the latest is the best. If a quorum's clocks have leapt,
// all the machines may have slept.
func keptTime(ballots []Ballot, quorum int) (kept time.Time) {
	jumped := 0
	for _, b := range ballots {
		if b.Kept.After(kept) {
			kept = b.Kept
		}
		if b.Jumped {
			jumped++
		}
	}
	if jumped >= quorum {
		return time.Time{}
	}
	return kept
}

// ranked returns the bounds of the earliest clock, of the second earliest, and so on.
func ranked(clocks []Interval) []Interval {
	byLatest := slices.Clone(clocks)
	slices.SortFunc(byLatest, func(a, b Interval) int { return a.Latest.Compare(b.Latest) })
	ranks := slices.Clone(clocks)
	slices.SortFunc(ranks, func(a, b Interval) int { return a.Earliest.Compare(b.Earliest) })
	for i := range ranks {
		ranks[i].Latest = byLatest[i].Latest
	}
	return ranks
}

// agree reports whether n of the clocks are within tolerance of each other.
func agree(clocks []Interval, n int, tolerance time.Duration) bool {
	ranks := ranked(clocks)
	for i := 0; i+n <= len(ranks); i++ {
		if ranks[i].distance(ranks[i+n-1]) <= tolerance {
			return true
		}
	}
	return false
}

// near returns the clocks that agree with iv.
func near(clocks []Interval, iv Interval) []Interval {
	return slices.DeleteFunc(slices.Clone(clocks), func(other Interval) bool { return other.distance(iv) > Tolerance })
}

// median returns the middle clock. Of two, it takes the one that is nearer to kept, or else the earlier.
func median(clocks []Interval, kept time.Time) Interval {
	ranks := ranked(clocks)
	lower, upper := ranks[(len(ranks)-1)/2], ranks[len(ranks)/2]
	if upper.distance(At(kept)) < lower.distance(At(kept)) {
		return upper
	}
	return lower
}

// pick returns a time in iv. It prefers the local node's own times, which have no error of measurement, so that
// Regions on one machine show the same time.
func pick(iv Interval, own Ballot) time.Time {
	local := own.Clock.Earliest
	switch {
	case iv.distance(own.Clock) == 0 && local.Sub(iv.Earliest) <= precision:
		return local
	case iv.distance(At(own.Kept)) == 0:
		return own.Kept
	}
	return iv.Earliest
}

// A Verdict is what the other voters' clocks show about the local one.
type Verdict int

// The standings of a clock.
const (
	Unknown   Verdict = iota // too few voters have responded
	Confirmed                // it is one of a quorum that agree
	Disputed                 // clocks disagree, and no quorum shows which is wrong
	Outvoted                 // a quorum agree with each other, but not with it
)

// Classify compares the local clock with those of the other voters. kept is what the local clock would show if it had
// not jumped since it was last confirmed, or zero. It counts as one more clock against the local one, but never for
// it, because a paused machine notices no jump.
func Classify(own Interval, kept time.Time, others []Interval, quorum int) Verdict {
	agreeing := len(near(others, own))
	jumped := !kept.IsZero() && own.distance(At(kept)) > Tolerance
	switch {
	case agreeing+1 >= quorum:
		return Confirmed
	case agree(others, quorum, Tolerance):
		return Outvoted
	case jumped && len(near(others, At(kept)))+1 >= quorum:
		return Outvoted
	case agreeing < len(others):
		return Disputed
	}
	return Unknown
}
