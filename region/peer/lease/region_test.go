package lease

import (
	"fmt"
	"slices"
	"time"
)

// This file simulates how package region drives the lease protocol.

// startTerm sets up the lease state of a new leader that has applied all earlier terms.
func (w *simulation) startTerm(p *process) {
	r := &leaderState{term: p.term, lease: NewLessor(uint64(p.applied), w.members, false)}
	p.lead = r
	var refresh func()
	refresh = func() {
		if p.lead == r && w.uncommitted == nil {
			r.lease.SetMembers(w.members, w.clock(p))
		}
		if p.lead == r {
			w.after(p, Renew, refresh)
		}
	}
	refresh()
	w.probeMissing(p, r)
}

// probeMissing makes a new leader poll whether the only member that has not joined is dead.
func (w *simulation) probeMissing(p *process, r *leaderState) {
	if p.lead != r || r.lease.PriorLeaseWait(w.clock(p)) == 0 {
		return
	}
	missing := r.lease.Missing()
	w.after(p, 0, func() {
		for _, other := range w.nodes {
			if other != nil && other.down && name(other.id) == missing {
				w.after(p, 0, func() { r.lease.MarkExited(missing, w.clock(p)) })
			}
		}
	})
	w.after(p, 5*time.Millisecond, func() { w.probeMissing(p, r) })
}

// renew requests a lease for p every Renew interval.
func (w *simulation) renew(p *process) {
	w.requestLease(p)
	w.after(p, Renew, func() { w.renew(p) })
}

func (w *simulation) requestLease(p *process) {
	if l := p.conn; l != nil && !l.broken && l.term == p.term {
		w.sendToLeader(l, p.holder.Message(true, w.clock(p)))
		return
	}
	if p.leader < 0 || w.nodes[p.leader].down {
		return
	}
	if p.conn != nil {
		p.conn.broken = true
	}
	p.holder = p.lessee.Open(p.term)
	l := &leaseConn{node: p, leader: w.nodes[p.leader], term: p.term}
	p.conn = l
	w.push(0, p, func() { w.read(p, keys, w.observed, func() {}) }) // races with the first grant
	w.transmit(l, false, func() {                                   // the hello message that opens the stream
		r := l.leader.lead
		if r == nil || r.term != l.term {
			l.broken = true
			return
		}
		var first LeaderMessage
		l.stream, first = r.lease.Open(name(p.id), w.clock(l.leader))
		r.conns = append(r.conns, l)
		w.sendToNode(l, first)
	})
}

// sendToLeader sends a node's message to its leader, and any reply back.
func (w *simulation) sendToLeader(l *leaseConn, a NodeMessage) {
	w.transmit(l, false, func() {
		if r := l.leader.lead; r != nil && r.term == l.term {
			if msg, ok := r.lease.Receive(l.stream, a, w.clock(l.leader)); ok {
				w.sendToNode(l, msg)
			}
		}
	})
}

// sendToNode sends a leader's message to a node, and any acknowledgment back.
func (w *simulation) sendToNode(l *leaseConn, msg LeaderMessage) {
	w.transmit(l, true, func() {
		p := l.node
		if p.conn != l {
			return // the node has opened a newer connection
		}
		opens := p.holder.echo == 0
		rejected := msg.Sent != 0 && msg.Left == 0
		if isNew := p.holder.Receive(msg, w.clock(p)); isNew || opens || rejected {
			w.sendToLeader(l, p.holder.Message(opens, w.clock(p)))
		}
	})
}

// read simulates a read of key on p, which must observe at least log record minSeq.
func (w *simulation) read(p *process, key, minSeq int, done func()) {
	h := p.holder
	known, ok := h.Known(func() time.Duration { w.maybePause(p); return w.clock(p) })
	if !ok { // a real node would fall back to ReadIndex
		w.leaseMisses++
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
			w.read(p, key, minSeq, done)
		case p.applied < int(need):
			w.after(p, 2*time.Millisecond+p.applyLag/2, serve)
		default:
			got := w.version(key, p.applied)
			if w.observed = max(w.observed, got); got < minSeq {
				w.stale = fmt.Sprintf("stale read: node %d served key %d from record %d after record %d was observed", p.id, key, got, minSeq)
			}
			w.reads++
			done()
		}
	}
	w.after(p, 0, serve)
}

// write simulates a write to key if p is an idle leader. If the term ends first, the write may or
// may not commit.
func (w *simulation) write(p *process, key int) {
	r := p.lead
	if r == nil || r.busy {
		return
	}
	r.busy = true
	w.wait(p, r, r.lease.PriorLeaseWait, func() { w.propose(p, r, record{key: key}) })
}

// changeMembership adds node id if it is absent, promotes it if it is a non-voter, and otherwise
// removes it.
func (w *simulation) changeMembership(p *process, id int) {
	r := p.lead
	if r == nil || r.busy || id == p.id || w.removed[id] {
		return
	}
	r.busy = true
	w.wait(p, r, r.lease.MembershipWait, func() {
		next := slices.Clone(w.members)
		i := slices.IndexFunc(next, func(m Member) bool { return m.ID == name(id) })
		switch {
		case i < 0:
			next = append(next, Member{ID: name(id)})
			if w.nodes[id] == nil {
				w.addNode(id)
			}
		case !next[i].Voter:
			next[i].Voter = true
		default:
			next = slices.Delete(next, i, i+1)
			w.removed[id] = true // IDs are never reused
			leave := func(now time.Duration) time.Duration { return r.lease.Drain(name(id), now) }
			w.wait(p, r, leave, func() { w.propose(p, r, record{key: keys, members: next}) })
			return
		}
		w.propose(p, r, record{key: keys, members: next})
	})
}

func (w *simulation) propose(p *process, r *leaderState, e record) {
	e.seq = p.applied + 1
	c := Change{Stripes: []uint16{uint16(e.key)}}
	if e.key == keys {
		c = Change{All: true}
	}
	msg := r.lease.Announce(uint64(e.seq), c, w.clock(p))
	for _, l := range r.conns {
		w.sendToNode(l, msg)
	}
	w.wait(p, r, r.lease.AnnounceWait, func() {
		w.append(p, r, e, func() {
			w.observed, r.busy, w.writes = max(w.observed, e.seq), false, w.writes+1
			w.checkReads(e.key)
		})
	})
}
