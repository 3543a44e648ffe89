package statedb

import (
	"bytes"
	"sync/atomic"
)

// Queued is implemented by a [Domain] that uses a key range as a priority queue, deleting rows from
// the front. Each deletion leaves a Pebble tombstone, so the store caches the queue's head to avoid
// scanning past them all.
type Queued interface {
	// Queue returns the key prefix of the queue's rows.
	Queue() []byte
}

// queueHead caches a lower bound on the first key of the Domain's queue, so that scans can skip
// tombstones. It is only an optimization and never changes scan results.
type queueHead struct {
	prefix []byte                 // nil if the domain has no queue
	at     atomic.Pointer[[]byte] // lower bound on all queue keys, including uncommitted ones; nil if unknown
}

func newQueueHead(d Domain) *queueHead {
	f := new(queueHead)
	if q, ok := d.(Queued); ok {
		f.prefix = q.Queue()
	}
	return f
}

// isHeadScan reports whether a scan starts at the beginning of the queue.
func (h *queueHead) isHeadScan(prefix, after []byte) bool {
	return h.prefix != nil && after == nil && bytes.Equal(prefix, h.prefix)
}

// lowerBound returns the key at which a scan of the whole queue can start.
func (h *queueHead) lowerBound() []byte {
	if at := h.at.Load(); at != nil {
		return *at
	}
	return h.prefix
}

func (h *queueHead) inQueue(key []byte) bool {
	return h.prefix != nil && bytes.HasPrefix(key, h.prefix)
}

// willPut lowers the cached queue head to key if needed. It must be called before the row becomes
// readable, or a scan could skip the row.
func (h *queueHead) willPut(key []byte) {
	if at := h.at.Load(); at != nil && h.inQueue(key) && bytes.Compare(key, *at) < 0 {
		h.at.Store(&key)
	}
}

// refresh recomputes the cached first key of the queue if rows were dequeued or that key is
// unknown.
func (h *queueHead) refresh(r reader, dequeued bool) {
	if h.prefix == nil || (!dequeued && h.at.Load() != nil) {
		return
	}
	at := prefixEnd(h.prefix)
	for key := range r.between(h.lowerBound(), at) {
		at = bytes.Clone(key)
		break
	}
	h.at.Store(&at)
}
