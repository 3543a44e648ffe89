package httpserver

import (
	"bytes"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/hangup"
)

// maxConns limits open connections. At the limit, a connection can be evicted even during a request
// if that request has run for longer than maxBusy.
const (
	maxConns = 2048
	maxBusy  = 15 * time.Second
)

// trackedConn is a connection with the state needed to choose a victim for eviction.
type trackedConn struct {
	net.Conn
	socket hangup.Socket
	slot   *slot // reused by each request; nil without a FairQueue

	busy    atomic.Bool  // handling a fully received request, or being closed
	writing atomic.Bool  // writing a response; blocks only if the client does not read
	since   atomic.Int64 // Unix nanoseconds of the accept or the latest request

	progress atomic.Int64 // Unix nanoseconds at which a large request's current write began

	inHandler atomic.Bool // net/http has parsed the headers of the current request
	usage     usage
}

func newTrackedConn(c net.Conn, memory *Memory) *trackedConn {
	tc := &trackedConn{Conn: c, socket: hangup.SocketOf(c)}
	tc.usage.memory = memory
	tc.since.Store(time.Now().UnixNano())
	return tc
}

// writeChunk is the size of the writes to the client of a large request. Each one shows that it is reading.
const writeChunk = 64 << 10

// Write implements net.Conn.
func (tc *trackedConn) Write(p []byte) (written int, err error) {
	defer tc.writing.Store(false)
	if tc.usage.bytes.Load() <= smallRequest {
		tc.writing.Store(true)
		return tc.Conn.Write(p)
	}
	for chunk := range slices.Chunk(p, writeChunk) {
		tc.progress.Store(time.Now().UnixNano())
		tc.writing.Store(true)
		n, err := tc.Conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// stoppedReading reports whether a large request's write has been blocked for stallTimeout.
func (tc *trackedConn) stoppedReading() bool {
	return tc.writing.Load() && time.Now().UnixNano()-tc.progress.Load() >= int64(stallTimeout)
}

// evictable reports whether the connection may be closed to make room for a new one: it is waiting
// for its client, or its request has run longer than maxBusy. Other connections are kept so that
// the response to a write is not lost.
func (tc *trackedConn) evictable() bool {
	return !tc.busy.Load() || tc.writing.Load() || time.Now().UnixNano()-tc.since.Load() > int64(maxBusy)
}

// EvictableSince implements fdlimit.Client.
func (tc *trackedConn) EvictableSince() (since time.Time, ok bool) {
	return time.Unix(0, tc.since.Load()), tc.evictable()
}

// Evict closes the connection and returns true, unless it has just started handling a request.
func (tc *trackedConn) Evict() bool {
	if !tc.busy.CompareAndSwap(false, true) && !tc.evictable() {
		return false
	}
	go tc.Conn.Close() // Close can block if the client is not reading
	return true
}

// evictOldest closes the connection that has been evictable longest, and reports whether there was
// one. The caller must hold s.mu.
func (s *Server) evictOldest() bool {
	for {
		oldest := oldestEvictable(s.tracked)
		if oldest == nil {
			return false
		}
		if oldest.Evict() {
			delete(s.tracked, oldest)
			return true
		}
	}
}

// oldestEvictable returns the evictable connection with the oldest request, or nil.
func oldestEvictable(conns map[*trackedConn]struct{}) (oldest *trackedConn) {
	for tc := range conns {
		if tc.evictable() && (oldest == nil || tc.since.Load() < oldest.since.Load()) {
			oldest = tc
		}
	}
	return oldest
}

// overloadResponse is sent to a new client when no connection can be evicted.
const overloadResponse = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n" +
	"Content-Type: application/x-amz-json-1.1\r\nContent-Length: 86\r\n\r\n" +
	`{"__type":"ThrottlingException","message":"Too many connections are open. Try again."}`

func rejectConn(c net.Conn) {
	_ = c.SetDeadline(time.Now().Add(time.Second))
	if _, err := c.Read(make([]byte, 4<<10)); err == nil { // respond only if a request arrives
		_, _ = io.WriteString(c, overloadResponse) // fails only if the client has disconnected
	}
	c.Close()
}

// fieldOverhead is the memory of a parsed header field beyond its text, in bytes.
const fieldOverhead = 128

// Read implements net.Conn. Headers count toward the request's memory as net/http parses them.
func (tc *trackedConn) Read(p []byte) (int, error) {
	n, err := tc.Conn.Read(p)
	if tc.inHandler.Load() {
		return n, err
	}
	tc.usage.receiving.Store(true)
	if !tc.charge(n + fieldOverhead*bytes.Count(p[:n], []byte("\n"))) {
		return 0, &net.OpError{Op: "read", Err: ErrBodyEvicted} // net/http then closes the connection
	}
	return n, err
}

// CloseWrite half-closes the connection so that the client can read the last response.
func (tc *trackedConn) CloseWrite() error {
	if c, ok := tc.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}

// Socket lets [hangup.FromContext] find the connection's socket.
func (tc *trackedConn) Socket() hangup.Socket { return tc.socket }
