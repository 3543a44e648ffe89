package lease

import (
	"slices"
	"time"
)

// quorum returns the running voters that p can reach and whose term is at most term, and whether
// they form a majority.
func (w *simulation) quorum(p *process, term uint64) (with []*process, ok bool) {
	all := 0
	for _, v := range w.nodes {
		if v == nil {
			continue
		}
		if m, _ := w.member(v.id); !m.Voter {
			continue
		}
		all++
		if !v.down && v.pausedUntil <= w.now && w.reaches(v, p) && v.term <= term {
			with = append(with, v)
		}
	}
	return with, len(with) > all/2
}

// elect makes p the leader of a new term if it has a quorum. The previous leader's uncommitted
// record, if any, is randomly committed or lost.
func (w *simulation) elect(p *process) {
	with, ok := w.quorum(p, w.term)
	if !ok || !slices.Contains(with, p) { // p may be down or a non-voter
		return
	}
	w.term++
	for _, v := range with {
		v.term, v.leader, v.lead = w.term, p.id, nil
	}
	if w.uncommitted != nil && w.IntN(2) == 0 {
		w.commit(*w.uncommitted)
	}
	w.uncommitted, p.commit = nil, len(w.log)
	term := w.term
	w.heartbeat(p, term)
	w.after(p, time.Millisecond, func() {
		if p.term == term {
			p.applied = p.commit
			w.startTerm(p)
		}
	})
}

// heartbeat periodically sends the leader's term and commit index to all members.
func (w *simulation) heartbeat(p *process, term uint64) {
	if p.term != term {
		return
	}
	for _, to := range w.nodes {
		if to == nil {
			continue
		}
		if _, member := w.member(to.id); !member {
			continue
		}
		commit := p.commit
		w.send(p, to, func() {
			if to.term > term {
				return
			}
			if to.term < term {
				to.lead = nil
			}
			to.term, to.leader = term, p.id
			w.after(to, to.applyLag, func() { to.applied = max(to.applied, commit) })
		})
	}
	w.after(p, 20*time.Millisecond+w.upTo(20*time.Millisecond), func() { w.heartbeat(p, term) })
}

// append commits a record once a quorum is reachable, and calls done after the leader applies it.
// Followers may apply it first.
func (w *simulation) append(p *process, r *leaderState, e record, done func()) {
	if r.term == w.term {
		w.uncommitted = &e
	}
	ready := func(time.Duration) time.Duration {
		if _, ok := w.quorum(p, r.term); ok {
			return 0
		}
		return time.Millisecond
	}
	w.wait(p, r, ready, func() {
		w.commit(e)
		w.uncommitted, p.commit = nil, e.seq
		w.after(p, 0, func() { p.applied = max(p.applied, e.seq); done() })
	})
}

func (w *simulation) commit(e record) {
	if w.log = append(w.log, e); e.seq != len(w.log) {
		panic("simulated Raft log has a gap")
	}
	if e.members != nil {
		w.members = e.members
	}
}

// version returns the latest log record at or before seq that changed key.
func (w *simulation) version(key, seq int) int {
	for ; seq > 0 && key < keys && w.log[seq-1].key != key; seq-- {
	}
	return seq
}
