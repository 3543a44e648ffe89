package lease

import (
	"fmt"
	"slices"
	"time"
)

// This file simulates how package region drives the lease protocol.

// startTerm sets up the lease state of a new leader that has applied all earlier terms.
func (sim *simulation) startTerm(p *process) {
	r := &leaderState{term: p.term, lease: NewLessor(uint64(p.applied), sim.members, false)}
	p.lead = r
	var refresh func()
	refresh = func() {
		if p.lead == r && sim.uncommitted == nil {
			r.lease.SetMembers(sim.members, sim.clock(p))
		}
		if p.lead == r {
			sim.after(p, Renew, refresh)
		}
	}
	refresh()
	sim.probeMissing(p, r)
}

// probeMissing makes a new leader poll whether the only member that has not joined is dead.
func (sim *simulation) probeMissing(p *process, s *leaderState) {
	if p.lead != s || s.lease.PriorLeaseWait(sim.clock(p)) == 0 {
		return
	}
	missing := s.lease.Missing()
	sim.after(p, 0, func() {
		for _, other := range sim.nodes {
			if other != nil && other.down && name(other.id) == missing {
				sim.after(p, 0, func() { s.lease.MarkExited(missing, sim.clock(p)) })
			}
		}
	})
	sim.after(p, 5*time.Millisecond, func() { sim.probeMissing(p, s) })
}

// renew requests a lease for p every Renew interval.
func (sim *simulation) renew(p *process) {
	sim.requestLease(p)
	sim.after(p, Renew, func() { sim.renew(p) })
}

func (sim *simulation) requestLease(p *process) {
	if l := p.conn; l != nil && !l.broken && l.term == p.term {
		sim.sendToLeader(l, p.holder.Message(true, sim.clock(p)))
		return
	}
	if p.leader < 0 || sim.nodes[p.leader].down {
		return
	}
	if p.conn != nil {
		p.conn.broken = true
	}
	p.holder = p.lessee.Open(p.term)
	l := &leaseConn{node: p, leader: sim.nodes[p.leader], term: p.term}
	p.conn = l
	sim.push(0, p, func() { sim.read(p, keys, sim.observed, func() {}) }) // races with the first grant
	sim.transmit(l, false, func() {                                       // the hello message that opens the stream
		r := l.leader.lead
		if r == nil || r.term != l.term {
			l.broken = true
			return
		}
		var first LeaderMessage
		l.stream, first = r.lease.Open(name(p.id), sim.clock(l.leader))
		r.conns = append(r.conns, l)
		sim.sendToNode(l, first)
	})
}

// sendToLeader sends a node's message to its leader, and any reply back.
func (sim *simulation) sendToLeader(l *leaseConn, m NodeMessage) {
	sim.transmit(l, false, func() {
		if r := l.leader.lead; r != nil && r.term == l.term {
			if msg, ok := r.lease.Receive(l.stream, m, sim.clock(l.leader)); ok {
				sim.sendToNode(l, msg)
			}
		}
	})
}

// sendToNode sends a leader's message to a node, and any acknowledgment back.
func (sim *simulation) sendToNode(l *leaseConn, msg LeaderMessage) {
	sim.transmit(l, true, func() {
		p := l.node
		if p.conn != l {
			return // the node has opened a newer connection
		}
		opens := p.holder.echo == 0
		rejected := msg.Sent != 0 && msg.Left == 0
		if isNew := p.holder.Receive(msg, sim.clock(p)); isNew || opens || rejected {
			sim.sendToLeader(l, p.holder.Message(opens, sim.clock(p)))
		}
	})
}

// read simulates a read of key on p, which must observe at least log record minSeq.
func (sim *simulation) read(p *process, key, minSeq int, done func()) {
	h := p.holder
	known, ok := h.Known(func() time.Duration { sim.maybePause(p); return sim.clock(p) })
	if !ok { // a real node would fall back to ReadIndex
		sim.leaseMisses++
		return
	}
	var serve func()
	serve = func() {
		need := known
		if key < keys {
			need = h.RequiredSeq(known, []uint16{uint16(key)})
		}
		switch {
		case p.applied < int(need) && p.holder != h: // the announced record may have been lost with its term
			sim.read(p, key, minSeq, done)
		case p.applied < int(need):
			sim.after(p, 2*time.Millisecond+p.applyLag/2, serve)
		default:
			got := sim.version(key, p.applied)
			if sim.observed = max(sim.observed, got); got < minSeq {
				sim.stale = fmt.Sprintf("stale read: node %d served key %d from record %d after record %d was observed", p.id, key, got, minSeq)
			}
			sim.reads++
			done()
		}
	}
	sim.after(p, 0, serve)
}

// write simulates a write to key if p is an idle leader. If the term ends first, the write may or
// may not commit.
func (sim *simulation) write(p *process, key int) {
	r := p.lead
	if r == nil || r.busy {
		return
	}
	r.busy = true
	sim.wait(p, r, r.lease.PriorLeaseWait, func() { sim.propose(p, r, record{key: key}) })
}

// changeMembership adds node id if it is absent, promotes it if it is a non-voter, and otherwise
// removes it.
func (sim *simulation) changeMembership(p *process, id int) {
	r := p.lead
	if r == nil || r.busy || id == p.id || sim.removed[id] {
		return
	}
	r.busy = true
	sim.wait(p, r, r.lease.MembershipWait, func() {
		next := slices.Clone(sim.members)
		i := slices.IndexFunc(next, func(m Member) bool { return m.ID == name(id) })
		switch {
		case i < 0:
			next = append(next, Member{ID: name(id)})
			if sim.nodes[id] == nil {
				sim.addNode(id)
			}
		case !next[i].Voter:
			next[i].Voter = true
		default:
			next = slices.Delete(next, i, i+1)
			sim.removed[id] = true // IDs are never reused
			leave := func(now time.Duration) time.Duration { return r.lease.Drain(name(id), now) }
			sim.wait(p, r, leave, func() { sim.propose(p, r, record{key: keys, members: next}) })
			return
		}
		sim.propose(p, r, record{key: keys, members: next})
	})
}

func (sim *simulation) propose(p *process, s *leaderState, r record) {
	r.seq = p.applied + 1
	c := Change{Stripes: []uint16{uint16(r.key)}}
	if r.key == keys {
		c = Change{All: true}
	}
	msg := s.lease.Announce(uint64(r.seq), c, sim.clock(p))
	for _, l := range s.conns {
		sim.sendToNode(l, msg)
	}
	sim.wait(p, s, s.lease.AnnounceWait, func() {
		sim.append(p, s, r, func() {
			sim.observed, s.busy, sim.writes = max(sim.observed, r.seq), false, sim.writes+1
			sim.checkReads(r.key)
		})
	})
}
