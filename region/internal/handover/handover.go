// Package handover decides when a Raft leader that cannot serve invites a successor, and which voter.
//
// A leader needs a majority that is promptly connected to it both ways, or must serve the gateway alone. Otherwise it
// invites the other voters in turn. The section "Handovers" of region/DESIGN.md gives the reasons.
package handover

import (
	"cmp"
	"slices"
)

// maxDoublings limits the backoff, which delays the recovery once a healthy majority exists again.
const maxDoublings = 3

// A Check is what a leader has observed since its previous check.
type Check struct {
	Term       uint64
	Majority   bool     // a majority of the voters was promptly connected to it both ways
	Reached    bool     // the gateway has reached it
	Ready      bool     // it can serve a request that reaches it
	Candidates []string // the other voters that respond to its heartbeats
}

// Policy is one node's state across its terms as a leader. It counts checks instead of measuring time, so that a
// process that was paused or starved does not take its own absence for that of its peers.
type Policy struct {
	Self   string // this node's Raft server ID
	Checks int    // how long the leader waits for a majority, for the gateway, and for each invited voter

	term       uint64
	noMajority int    // consecutive checks in term without a majority
	unreached  int    // consecutive checks without the gateway
	invitee    string // the voter that had the latest turn, or ""
	inviteEnd  int    // the value of noMajority at which that turn ends; 0 if none has begun
	doublings  int    // of the wait for a majority; one for each term that ended during a handover
}

// Reset records that a leader has a majority, even if that is another node. It ends the backoff.
func (p *Policy) Reset() {
	p.noMajority = 0
	p.inviteEnd = 0
	p.doublings = 0
}

// Observe returns the voter to invite now, or "". It returns the same voter throughout that voter's turn, because an
// invitation can be lost.
//
// Each term continues with the voter after the previous term's last. Leadership therefore cannot circle among some
// nodes without reaching all of their candidates.
func (p *Policy) Observe(c Check) (invitee string) {
	if c.Term != p.term {
		p.beginTerm(c.Term)
	}
	p.noMajority++
	if c.Majority {
		p.Reset()
	}
	p.unreached++
	if c.Reached {
		p.unreached = 0
	}

	servesAlone := c.Ready && p.unreached < p.Checks
	if p.noMajority < p.Checks<<p.doublings || servesAlone || len(c.Candidates) == 0 {
		return ""
	}
	if p.noMajority >= p.inviteEnd {
		p.inviteEnd = p.noMajority + p.Checks
		p.invitee = inviteOrder(c.Candidates, cmp.Or(p.invitee, p.Self))[0]
	}
	return p.invitee
}

func (p *Policy) beginTerm(term uint64) {
	if p.inviteEnd > 0 {
		p.doublings = min(p.doublings+1, maxDoublings)
	}
	p.term = term
	p.noMajority = 0
	p.inviteEnd = 0
}

// inviteOrder returns ids in the order of their turns: ascending from the first that is greater than after, and then
// from the least.
func inviteOrder(ids []string, after string) []string {
	sorted := slices.Sorted(slices.Values(ids))
	first := max(0, slices.IndexFunc(sorted, func(id string) bool { return id > after }))
	return slices.Concat(sorted[first:], sorted[:first])
}
