package liveness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/replication/relay"
)

// A stall holds the periods in which work was waiting, between one sign of progress and the next. They are sorted.
type stall []period

func (s stall) length() (total time.Duration) {
	for _, p := range s {
		total += time.Duration(p.end - p.start)
	}
	return total.Round(100 * time.Millisecond)
}

func (s stall) String() string {
	start, end := time.Duration(s[0].start), time.Duration(s[len(s)-1].end)
	return fmt.Sprintf("for %s, between %.1f s and %.1f s", s.length(), start.Seconds(), end.Seconds())
}

func (s stall) within(limits period) (part stall) {
	first, _ := slices.BinarySearchFunc(s, limits.start, func(p period, t int64) int { return cmp.Compare(p.end, t) })
	for _, p := range s[first:] {
		if p.start >= limits.end {
			break
		}
		p = period{max(p.start, limits.start), min(p.end, limits.end)}
		if p.start < p.end {
			part = append(part, p)
		}
	}
	return part
}

// maxPause is the longest time between a failed write and the next one that still counts as trying.
const maxPause = int64(5 * time.Second)

// writeStalls returns when a Region's writes were tried, between one acknowledgment and the next. It ignores rejected
// writes, because a Region that can commit nothing may still reject a request.
func writeStalls(all []*history.Entry, region string) (stalls []stall) {
	writes := slices.DeleteFunc(slices.Clone(all), func(e *history.Entry) bool {
		return e.Region != region || e.Outcome == history.Rejected
	})
	slices.SortFunc(writes, func(a, b *history.Entry) int { return cmp.Compare(a.Start, b.Start) })

	var tried stall
	var acks []int64
	var retrying period // from the end of the last failure, unless a later write has succeeded
	for _, e := range writes {
		p := period{e.Start, e.End}
		if e.Start < retrying.end {
			p.start = min(p.start, retrying.start)
		}
		tried = appendPeriod(tried, p)
		if e.Outcome == history.OK {
			acks = append(acks, e.End)
			retrying = period{}
		} else if e.End > retrying.start {
			retrying = period{e.End, e.End + maxPause}
		}
	}

	slices.Sort(acks)
	var previous int64
	for _, ack := range append(acks, forever) {
		if s := tried.within(period{previous, ack}); len(s) > 0 {
			stalls = append(stalls, s)
		}
		previous = ack
	}
	return stalls
}

// Replication finds the stalls of replication in samples of its lag.
type Replication struct {
	regions        []string
	pending        map[link]backlog
	unacknowledged map[link]backlog // the pending keys that the peer has not acknowledged
}

// NewReplication returns a Replication for the links among the given Regions.
func NewReplication(regions []string) *Replication {
	return &Replication{regions: regions, pending: map[link]backlog{}, unacknowledged: map[link]backlog{}}
}

// Observe adds the next sample. silent lists the Regions that did not report their lag, and so showed no progress.
func (r *Replication) Observe(at int64, lags []relay.Lag, silent []string) {
	for _, lag := range lags {
		l := link{lag.From, lag.To}
		r.pending[l] = r.pending[l].next(sample{at, lag.PendingKeys, lag.OldestMillis})
		r.unacknowledged[l] = r.unacknowledged[l].next(sample{at, lag.PendingKeys - lag.SaidKeys, lag.OldestMillis})
	}
	for _, from := range silent {
		for _, to := range r.regions {
			b := r.unacknowledged[link{from, to}]
			b.last.oldestMillis = 0 // a new leader counts the ages from its election
			r.unacknowledged[link{from, to}] = b.next(sample{at: at, keys: max(b.last.keys, 1)})
		}
	}
}

// trendWindow is how far back a queue's length is compared. Keys that pass through beside the stuck ones make it rise
// and fall, which is no progress.
const trendWindow = int64(10 * time.Second)

// A sample is the state of a link's queue at one time.
type sample struct {
	at           int64
	keys         int
	oldestMillis int64
}

// A backlog follows the queue of one link.
type backlog struct {
	last   sample
	recent []sample // those before last that are in the current stall, and within trendWindow
	stalls []stall
}

// next returns the backlog after a sample. A queue has made progress if it has lost its oldest key, or is shorter than
// in all recent samples.
func (b backlog) next(s sample) backlog {
	previous := b.last
	b.last = s
	b.recent = slices.DeleteFunc(b.recent, func(old sample) bool { return old.at < s.at-trendWindow })
	b.recent = append(b.recent, previous)

	shrunk := !slices.ContainsFunc(b.recent, func(old sample) bool { return old.keys <= s.keys })
	n := len(b.stalls)
	switch {
	case previous.keys == 0 || shrunk || s.oldestMillis < previous.oldestMillis:
		b.recent = nil
	case n > 0 && b.stalls[n-1][0].end == previous.at:
		b.stalls[n-1][0].end = s.at
	default:
		b.stalls = append(b.stalls, stall{{previous.at, s.at}})
	}
	return b
}
