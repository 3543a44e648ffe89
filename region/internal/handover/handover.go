// Package handover decides when a Raft leader that cannot serve gives up its role, and to which voter.
//
// Raft needs only the connections that a leader opens. Read leases, forwarded requests and the gateway connect to
// the leader, so Raft keeps a leader that none of them can reach.
package handover

import (
	"cmp"
	"slices"
)

// maxDoublings limits the backoff, which delays the recovery once a healthy majority exists again.
const maxDoublings = 3

// Policy is one node's state across its terms as a leader. It counts checks instead of measuring time, so that a
// process that was paused or starved does not take its own absence for that of its peers.
type Policy struct {
	Self   string // this node's Raft server ID
	Checks int    // consecutive failed checks that cause the first handover

	term      uint64
	failed    int    // consecutive failed checks in term
	doublings int    // of Checks
	last      string // the latest successor, or ""
}

// Pass records that the Region has a working leader, which may be another node. That ends the backoff.
func (p *Policy) Pass() {
	p.failed = 0
	p.doublings = 0
}

// Fail records that this node leads term but cannot serve. If it is time to hand over, Fail returns one of
// candidates, the other voters that respond to this node, and otherwise "".
//
// Each node takes its candidates in turn, starting after its own ID. Leadership therefore cannot circle among some
// nodes without reaching all of their candidates.
func (p *Policy) Fail(term uint64, candidates []string) (successor string) {
	if term != p.term {
		p.term = term
		p.failed = 0
	}
	p.failed++
	if p.failed < p.Checks<<p.doublings || len(candidates) == 0 {
		return ""
	}

	p.failed = 0
	p.doublings = min(p.doublings+1, maxDoublings)
	p.last = next(candidates, cmp.Or(p.last, p.Self))
	return p.last
}

// next returns the least of ids that is greater than previous, or else the least of all.
func next(ids []string, previous string) string {
	for _, id := range slices.Sorted(slices.Values(ids)) {
		if id > previous {
			return id
		}
	}
	return slices.Min(ids)
}
