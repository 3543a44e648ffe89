package lease

import (
	"testing"
	"time"
)

// leader is a Lessor with three voters that hold leases and have not acknowledged the latest
// announcement.
type leader struct {
	*Lessor
	now     time.Duration
	streams map[string]Stream
}

func newLeader() *leader {
	members := []Member{{"a", true}, {"b", true}, {"c", true}}
	l := &leader{NewLessor(1, members, true), time.Minute, map[string]Stream{}}
	for range 2 { // no lease is granted until a majority has acknowledged
		for _, m := range members {
			l.renew(m.ID, l.open(m.ID))
		}
	}
	l.Announce(2, Change{All: true}, l.now)
	return l
}

// open opens a new stream for a node and returns its first message.
func (l *leader) open(id string) (first LeaderMessage) {
	l.now += time.Millisecond
	l.streams[id], first = l.Open(id, l.now)
	return first
}

// renew acknowledges m on the node's stream, requests a lease and returns its duration.
func (l *leader) renew(id string, m LeaderMessage) time.Duration {
	l.now += time.Millisecond
	reply, _ := l.Receive(l.streams[id], NodeMessage{Echo: m.Stamp, Known: m.Seq, Sent: time.Second}, l.now)
	return reply.Left
}

// A delayed message on an old stream must not count as dropping a lease granted on a newer one.
func TestOldStreamIsIgnored(t *testing.T) {
	l := newLeader()
	l.renew("a", l.open("a"))
	l.renew("b", l.open("b"))
	old, first := l.Open("c", l.now)
	l.renew("c", l.open("c"))
	l.Announce(3, Change{All: true}, l.now)
	l.renew("a", l.open("a"))
	l.renew("b", l.open("b"))
	l.Receive(old, NodeMessage{Echo: first.Stamp, Known: 2}, l.now)
	if l.AnnounceWait(l.now) == 0 {
		t.Error("the record can be appended although c has not acknowledged it")
	}
}

// Until a node acknowledges a new stream, it may still be using the lease from its previous one.
func TestNewStreamRequiresAck(t *testing.T) {
	l := newLeader()
	l.renew("a", l.open("a"))
	l.renew("b", l.open("b"))
	l.open("c")
	l.renew("c", LeaderMessage{})
	if l.AnnounceWait(l.now) == 0 {
		t.Error("the record can be appended although c has not acknowledged it")
	}
}

// A late report that a node's process is dead must not revoke the lease of its restarted process.
func TestStaleGoneKeepsNewLease(t *testing.T) {
	l := newLeader()
	before := l.Newest("c")
	l.renew("c", l.open("c"))
	l.Revoke(before)
	if l.Remaining(l.Newest("c"), l.now) == 0 {
		t.Error("a stale Revoke ended c's new lease")
	}
}

// A node is removed only after its lease expires, and gets no new lease meanwhile.
func TestLeaveWaitsForExpiry(t *testing.T) {
	l := newLeader()
	left := l.Drain("c", l.now)
	if left == 0 {
		t.Error("c is removed while it has a lease")
	}
	if l.renew("c", l.open("c")) > 0 {
		t.Error("c got a new lease while leaving")
	}
	l.now += left
	if l.Drain("c", l.now) > 0 {
		t.Error("c has to wait longer than its lease lasts")
	}
}

// Non-members get no lease, because the next leader would not wait for it to expire.
func TestNonMemberGetsNoLease(t *testing.T) {
	l := newLeader()
	if l.renew("stranger", l.open("stranger")) > 0 {
		t.Error("a node that is no member has a lease")
	}
	if l.renew("a", l.open("a")) == 0 {
		t.Error("a member got no lease")
	}
}

// A new leader may skip a dead member only after all others have joined. Until then, another member
// could be an old leader that grants a lease to the restarted process.
func TestLastMissingMemberIsSkipped(t *testing.T) {
	l := &leader{NewLessor(1, []Member{{"a", true}, {"b", true}, {"c", true}}, false), time.Minute, map[string]Stream{}}
	l.renew("a", l.open("a"))
	if id := l.Missing(); id != "" {
		t.Errorf("Missing returned %s, but both b and c have not joined", id)
	}
	l.renew("b", l.open("b"))
	if id := l.Missing(); id != "c" || l.PriorLeaseWait(l.now) == 0 {
		t.Errorf("Missing returned %q, want c; no wait: %t", id, l.PriorLeaseWait(l.now) == 0)
	}
	l.MarkExited("c", l.now)
	if l.PriorLeaseWait(l.now) > 0 || l.Missing() != "" {
		t.Error("the leader still waits for a dead process")
	}
}

// A grant that arrives after End must be ignored, because the leader no longer waits for the node.
func TestGrantAfterEndIsIgnored(t *testing.T) {
	h := NewLessee(0).Open(1)
	msg := LeaderMessage{Stamp: 1, Seq: 1, Sent: time.Second, Left: Length}
	clock := func() time.Duration { return time.Second }
	h.Receive(msg, time.Second)
	if _, has := h.Known(clock); !has {
		t.Error("the node has no lease")
	}
	h.End(time.Second)
	h.Receive(msg, time.Second)
	if _, has := h.Known(clock); has {
		t.Error("the node regained its lease after End")
	}
}

// A read must not combine a new lease with an announcement from before it.
func TestGrantDuringRead(t *testing.T) {
	const now = 5 * Length
	h := NewLessee(0).Open(1)
	h.Receive(LeaderMessage{Stamp: 1, Seq: 1, Sent: 1, Left: Length}, 1) // long expired
	seq, leased := h.Known(func() time.Duration {
		h.Receive(LeaderMessage{Stamp: 2, Seq: 2, Sent: now, Left: Length}, now)
		return now
	})
	if leased && seq < 2 {
		t.Errorf("the read may use record %d, although record 2 was written while the node had no lease", seq)
	}
}
