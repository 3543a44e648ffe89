package lease

import (
	"slices"
	"time"
)

// quorum returns the running voters that p can reach and whose term is at most term, and whether
// they form a majority.
func (sim *simulation) quorum(p *process, term uint64) (with []*process, ok bool) {
	all := 0
	for _, v := range sim.nodes {
		if v == nil {
			continue
		}
		if m, _ := sim.member(v.id); !m.Voter {
			continue
		}
		all++
		if !v.down && v.pausedUntil <= sim.now && sim.reaches(v, p) && v.term <= term {
			with = append(with, v)
		}
	}
	return with, len(with) > all/2
}

// elect makes p the leader of a new term if it has a quorum. The previous leader's uncommitted
// record, if any, is randomly committed or lost.
func (sim *simulation) elect(p *process) {
	with, ok := sim.quorum(p, sim.term)
	if !ok || !slices.Contains(with, p) { // p may be down or a non-voter
		return
	}
	sim.term++
	for _, v := range with {
		v.term, v.leader, v.lead = sim.term, p.id, nil
	}
	if sim.uncommitted != nil && sim.IntN(2) == 0 {
		sim.commit(*sim.uncommitted)
	}
	sim.uncommitted, p.commit = nil, len(sim.log)
	term := sim.term
	sim.heartbeat(p, term)
	sim.after(p, time.Millisecond, func() {
		if p.term == term {
			p.applied = p.commit
			sim.startTerm(p)
		}
	})
}

// heartbeat periodically sends the leader's term and commit index to all members.
func (sim *simulation) heartbeat(p *process, term uint64) {
	if p.term != term {
		return
	}
	for _, to := range sim.nodes {
		if to == nil {
			continue
		}
		if _, member := sim.member(to.id); !member {
			continue
		}
		commit := p.commit
		sim.send(p, to, func() {
			if to.term > term {
				return
			}
			if to.term < term {
				to.lead = nil
			}
			to.term, to.leader = term, p.id
			sim.after(to, to.applyLag, func() { to.applied = max(to.applied, commit) })
		})
	}
	sim.after(p, 20*time.Millisecond+sim.upTo(20*time.Millisecond), func() { sim.heartbeat(p, term) })
}

// append commits a record once a quorum is reachable, and calls done after the leader applies it.
// Followers may apply it first.
func (sim *simulation) append(p *process, s *leaderState, r record, done func()) {
	if s.term == sim.term {
		sim.uncommitted = &r
	}
	ready := func(time.Duration) time.Duration {
		if _, ok := sim.quorum(p, s.term); ok {
			return 0
		}
		return time.Millisecond
	}
	sim.wait(p, s, ready, func() {
		sim.commit(r)
		sim.uncommitted, p.commit = nil, r.seq
		sim.after(p, 0, func() { p.applied = max(p.applied, r.seq); done() })
	})
}

func (sim *simulation) commit(r record) {
	if sim.log = append(sim.log, r); r.seq != len(sim.log) {
		panic("simulated Raft log has a gap")
	}
	if r.members != nil {
		sim.members = r.members
	}
}

// version returns the latest log record at or before seq that changed key.
func (sim *simulation) version(key, seq int) int {
	for ; seq > 0 && key < keys && sim.log[seq-1].key != key; seq-- {
	}
	return seq
}
