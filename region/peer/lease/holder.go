package lease

import (
	"sync/atomic"
	"time"
)

// Lessee is a process's lease state across leader terms. A Lessee and its Holders must be used by
// one goroutine, except for Holder.Known and Holder.RequiredSeq.
type Lessee struct {
	term             uint64
	lastContact      time.Duration // time of the last leader message, or of process start
	priorTermContact time.Duration // like lastContact, but only for leaders of earlier terms
}

// NewLessee returns the read lease state for a starting process. It conservatively assumes that,
// before this restart, the node was in contact with a leader until now.
func NewLessee(now time.Duration) *Lessee { return &Lessee{lastContact: now, priorTermContact: now} }

// Open returns the Holder for a new stream to the leader of term, which must be the node's latest
// persisted Raft term. Reads must switch to the new Holder before the stream is opened, because the
// leader treats the stream as proof that the node has dropped its previous lease.
func (l *Lessee) Open(term uint64) *Holder {
	if term > l.term {
		l.term, l.priorTermContact = term, l.lastContact
	}
	return &Holder{Term: term, lessee: l}
}

// Holder is a node's read lease on one connection (stream) to the leader, with the upcoming writes
// that the leader has announced on it.
type Holder struct {
	Term    uint64 // the leader's Raft term
	lessee  *Lessee
	echo    time.Duration
	until   atomic.Int64 // lease expiry as a time.Duration on the node's clock, or ended
	known   atomic.Uint64
	minSeq  atomic.Uint64 // every read must wait for at least this log record
	changed [Stripes]atomic.Uint64
}

// Receive applies a message from the leader and reports whether it announces a new log record. If
// so, the caller must acknowledge it by sending [Holder.Message].
func (h *Holder) Receive(m LeaderMessage, now time.Duration) (isNew bool) {
	h.lessee.lastContact = now
	h.echo = max(h.echo, m.Stamp)
	known := h.known.Load()
	isNew = m.Seq > known
	if isNew {
		if m.Change.All || m.Seq > known+1 { // unknown changes block reads of every stripe
			h.minSeq.Store(m.Seq)
		}
		for _, s := range m.Change.Stripes {
			h.changed[s%Stripes].Store(m.Seq)
		}
		h.known.Store(m.Seq) // after floor and changed, so that readers see those too
	}
	end, until := int64(m.Sent+m.Left), h.until.Load()
	if m.Left > 0 && until != ended && end > until {
		h.until.Store(end) // last, so that a reader who sees the lease sees the announcement
	}
	return isNew
}

// Message returns an acknowledgment for the leader. If renew is true, it also requests a renewal.
func (h *Holder) Message(renew bool, now time.Duration) NodeMessage {
	a := NodeMessage{Echo: h.echo, Known: h.known.Load(), Heard: now - h.lessee.priorTermContact}
	if renew {
		a.Sent = now
	}
	return a
}

const ended = -1

// End gives up the lease permanently and returns the message that notifies the leader. A grant that
// is still in flight will be ignored.
func (h *Holder) End(now time.Duration) NodeMessage {
	h.until.Store(ended)
	a := h.Message(false, now)
	a.Over = true
	return a
}

// Known returns an upper bound on the sequence number of any log record that a client can have seen
// before the call. If ok is false, the node has no lease and must fall back to ReadIndex. Known is
// safe for concurrent use.
func (h *Holder) Known(clock func() time.Duration) (seq uint64, ok bool) {
	until := h.until.Load() // load before known, the reverse of the order in Receive
	if int64(clock()) >= until {
		return 0, false
	}
	return h.known.Load(), true
}

// RequiredSeq returns the log sequence number that this node must apply before it can read keys in the
// given stripes (hash buckets of keys) under its read lease. The result is capped at known, the
// sequence number that [Holder.Known] returned.
func (h *Holder) RequiredSeq(known uint64, stripes []uint16) (seq uint64) {
	seq = h.minSeq.Load()
	for _, s := range stripes {
		seq = max(seq, h.changed[s%Stripes].Load())
	}
	return min(seq, known)
}
