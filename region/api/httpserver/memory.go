package httpserver

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/hangup"
)

const (
	// MemoryLimit is the number of bytes that the large requests of a [Memory] hold together.
	MemoryLimit = 32 << 20
	// smallRequest is the number of bytes that a request may hold without counting as large. Typical
	// requests therefore take no lock, and large ones cannot crowd them out. The limit on connections
	// bounds their total.
	smallRequest = 32 << 10
	// stallTimeout is how long a client may read nothing of a response before it counts as stalled.
	stallTimeout = 2 * time.Second
	// responseLimit bounds a [Memory] while its clients have not had stallTimeout to read. Responses cannot be
	// rejected at MemoryLimit, because they already exist.
	responseLimit = 2 * MemoryLimit
)

// ErrBodyEvicted means that a request was aborted because of [MemoryLimit].
var ErrBodyEvicted = errors.New("too many large requests are in progress")

// Memory bounds the memory of requests: their headers and bodies, the bytes that handlers [Reserve], and
// responses that the client has not read. At [MemoryLimit], it evicts the oldest request whose client is
// still sending or has stopped reading, which penalizes slow clients rather than prompt ones. If there is none,
// it rejects the request that needs more. The zero value is ready to use.
type Memory struct {
	mu    sync.Mutex
	held  int64
	large map[*trackedConn]charged
}

// charged is the entry of a large request.
type charged struct {
	bytes int64
	since time.Time
}

// usage is the memory of a connection's current request.
type usage struct {
	memory    *Memory
	bytes     atomic.Int64
	receiving atomic.Bool // the request has not arrived completely
	evicted   atomic.Bool
	streaming atomic.Bool // the handler has called Stream, so its writes do not count
}

// connKey is the context key for a request's trackedConn.
type connKey = hangup.ConnKey

// Reserve counts n more bytes toward the memory of the request that ctx belongs to, until its handler
// returns. It returns [ErrBodyEvicted] if there is no room. It does nothing for any other context.
func Reserve(ctx context.Context, n int) error {
	tc, ok := ctx.Value(connKey{}).(*trackedConn)
	if ok && !tc.charge(n) {
		return ErrBodyEvicted
	}
	return nil
}

// charge adds n bytes to the current request, and reports whether there is room for them.
func (tc *trackedConn) charge(n int) bool {
	if tc.usage.bytes.Add(int64(n)) <= smallRequest {
		return !tc.usage.evicted.Load()
	}
	m := tc.usage.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.makeRoom(tc) {
		tc.usage.bytes.Add(-int64(n))
		return false
	}
	m.update(tc)
	return true
}

// chargeResponse adds a response that is about to be sent. Later requests evict it if the client stops
// reading it. Beyond responseLimit, it aborts the connection of a large response, which SDKs retry.
func (tc *trackedConn) chargeResponse(n int) {
	if tc.usage.bytes.Add(int64(n)) <= smallRequest {
		return
	}
	m := tc.usage.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.makeRoom(tc)
	if n > smallRequest && m.held > responseLimit {
		tc.abort()
		tc.abortWrite()
	}
	m.update(tc)
}

// discharge removes n bytes from the current request.
func (tc *trackedConn) discharge(n int64) {
	if before := tc.usage.bytes.Add(-n) + n; before <= smallRequest {
		return
	}
	m := tc.usage.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.update(tc)
}

// received notes that the request has arrived completely. It returns false if it was evicted first.
func (tc *trackedConn) received() bool {
	if tc.usage.bytes.Load() > smallRequest { // an eviction may be in progress
		tc.usage.memory.mu.Lock()
		defer tc.usage.memory.mu.Unlock()
	}
	tc.usage.receiving.Store(false)
	return !tc.usage.evicted.Load()
}

// endRequest releases the memory of a request that has ended.
func (tc *trackedConn) endRequest() {
	tc.discharge(tc.usage.bytes.Load())
	tc.usage.streaming.Store(false)
	tc.inHandler.Store(false)
}

// update brings tc's entry in line with its usage. The caller must hold m.mu.
func (m *Memory) update(tc *trackedConn) {
	entry, known := m.large[tc]
	m.held -= entry.bytes
	entry.bytes = tc.usage.bytes.Load()
	if entry.bytes <= smallRequest || tc.usage.evicted.Load() {
		delete(m.large, tc)
		return
	}
	if !known {
		entry.since = time.Now()
	}
	if m.large == nil {
		m.large = map[*trackedConn]charged{}
	}
	m.large[tc] = entry
	m.held += entry.bytes
}

// makeRoom evicts other requests until tc's usage fits, and reports whether it does. The caller must
// hold m.mu.
func (m *Memory) makeRoom(tc *trackedConn) bool {
	if tc.usage.evicted.Load() {
		return false
	}
	for m.held-m.large[tc].bytes+tc.usage.bytes.Load() > MemoryLimit {
		victim := m.oldestStalled(tc)
		if victim == nil {
			return false
		}
		victim.abort()
		m.update(victim)
	}
	return true
}

// oldestStalled returns the oldest large request that waits for its client, or nil. It skips tc.
// While tc is itself an upload, it also skips the uploads that began later.
func (m *Memory) oldestStalled(tc *trackedConn) (oldest *trackedConn) {
	own, known := m.large[tc]
	for other, entry := range m.large {
		isLater := known && tc.usage.receiving.Load() && entry.since.After(own.since)
		stalled := other.stoppedReading() || (other.usage.receiving.Load() && !isLater)
		if other == tc || !stalled {
			continue
		}
		if oldest == nil || entry.since.Before(m.large[oldest].since) {
			oldest = other
		}
	}
	return oldest
}

// abort interrupts the read or write in which the request waits for its client. The client of an
// interrupted upload can still get an error response.
func (tc *trackedConn) abort() {
	tc.usage.evicted.Store(true)
	_ = tc.SetReadDeadline(longAgo) // fails only if the connection is already closed
	if tc.writing.Load() {
		tc.abortWrite()
	}
}

func (tc *trackedConn) abortWrite() { _ = tc.SetWriteDeadline(longAgo) }

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)
