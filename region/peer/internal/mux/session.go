package mux

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Session limits.
const (
	// Receive buffer limits per stream, in bytes, on the server and on the client.
	serverBufferLimit, clientBufferLimit = 128 << 10, 5 << 20

	maxStreams    = 4096
	maxUnsent     = 1 << 20 // bytes queued for sending before Write blocks
	maxIdleBuffer = 64 << 10
	// A client session stalls if a stream is closed after waiting stallTimeout for a response, and nothing
	// arrived on any stream in that time. The server may be dead, so the session takes no more requests. It may
	// also be merely slow, so the other streams keep waiting, and the connection closes with the last of them.
	stallTimeout = time.Second
)

var errStalled = errors.New("mux: peer is not responding")

// A Session is a connection that carries multiplexed streams.
type Session struct {
	conn    net.Conn
	stalled atomic.Bool // see stallTimeout; written under mu

	mu           sync.Mutex
	drained      sync.Cond // signaled when out drains, or the session stalls or fails
	queued       sync.Cond // signaled when sending is set or the session fails
	streams      map[uint32]*stream
	unused       map[*stream]struct{} // open streams that have sent nothing, and so are not in streams
	lastID       uint32               // highest stream ID assigned; IDs are never reused
	out          []byte               // frames queued for sending
	spare        []byte               // buffer to swap with out on the next flush
	sending      bool
	lastReceived time.Time // arrival time of the latest frame
	isClient     bool      // true on the client side
	retired      bool
	err          error // non-nil once the session has ended
}

func newSession(conn net.Conn) *Session {
	sess := &Session{conn: conn, streams: map[uint32]*stream{}, unused: map[*stream]struct{}{}}
	sess.drained.L = &sess.mu
	sess.queued.L = &sess.mu
	return sess
}

// Dial starts a client session on conn. The other end must call Serve.
func Dial(conn net.Conn) *Session {
	sess := newSession(conn)
	sess.isClient = true
	go func() { sess.fail(sess.receive(clientBufferLimit, nil)) }()
	go sess.writeLoop()
	return sess
}

// Serve runs a server session until conn fails or closes. It calls accept in a new goroutine for
// each stream that the client opens.
func Serve(conn net.Conn, accept func(net.Conn)) error {
	sess := newSession(conn)
	err := sess.receive(serverBufferLimit, accept)
	sess.fail(err)
	return err
}

// Open returns a new stream. The server learns of it on the first Write.
func (sess *Session) Open() (net.Conn, error) {
	sess.mu.Lock()
	defer sess.mu.Unlock()
	if sess.err == nil && sess.lastID == math.MaxUint32 {
		sess.err = errors.New("mux: stream IDs exhausted")
	}
	if sess.err != nil {
		return nil, sess.err
	}
	if sess.stalled.Load() {
		return nil, errStalled
	}
	s := &stream{session: sess, notify: make(chan struct{}, 1)}
	sess.unused[s] = struct{}{}
	return s, nil
}

// Retire closes the connection as soon as it has no open streams.
func (sess *Session) Retire() {
	sess.mu.Lock()
	sess.retired = true
	last := sess.finished()
	sess.mu.Unlock()
	if last {
		sess.fail(net.ErrClosed)
	}
}

// finished reports whether the connection has no further use. The caller must hold sess.mu.
func (sess *Session) finished() bool {
	closing := sess.retired || sess.stalled.Load()
	return closing && len(sess.streams) == 0 && len(sess.unused) == 0
}

// register assigns the next stream ID to s when its first frame is sent or received. The caller
// must hold sess.mu.
func (sess *Session) register(s *stream) {
	sess.lastID++
	s.id = sess.lastID
	sess.streams[s.id] = s
	delete(sess.unused, s)
}

// receive reads frames and delivers them to streams until an error occurs. limit is the receive buffer
// size per stream. accept, if set, is called for each stream that the peer opens.
func (sess *Session) receive(limit int, accept func(net.Conn)) error {
	const headerSize = 8 // a 32-bit stream ID and a 32-bit length
	in := bufio.NewReaderSize(sess.conn, 32<<10)
	for {
		head, err := in.Peek(headerSize)
		if err != nil {
			return err
		}
		id := binary.BigEndian.Uint32(head)
		n := int(binary.BigEndian.Uint32(head[4:])) // the payload's length; zero closes the stream
		_, _ = in.Discard(len(head))                // cannot fail: the bytes are buffered
		s, err := sess.streamFor(id, n, accept)
		if err != nil {
			return err
		}
		if s != nil && n == 0 {
			s.fail(io.EOF)
		}
		for n > 0 { // deliver partial frames as they arrive
			if _, err := in.Peek(1); err != nil {
				return err
			}
			chunk, _ := in.Peek(min(n, in.Buffered())) // cannot fail: the bytes are buffered
			if s != nil {                              // discard data for locally closed streams
				if err := s.deliver(chunk, limit); err != nil {
					return err
				}
			}
			clear(chunk) // may contain secrets
			_, _ = in.Discard(len(chunk))
			n -= len(chunk)
		}
	}
}

// streamFor returns the stream that receives a frame of n bytes, or nil if it was closed locally. On
// a server, the first frame with the next unused ID opens a stream, which is passed to accept.
func (sess *Session) streamFor(id uint32, n int, accept func(net.Conn)) (*stream, error) {
	sess.mu.Lock()
	defer sess.mu.Unlock()
	sess.lastReceived = time.Now()
	s := sess.streams[id]
	if s == nil && n > 0 && id == sess.lastID+1 && accept != nil {
		if len(sess.streams) == maxStreams {
			return nil, fmt.Errorf("mux: more than %d streams", maxStreams)
		}
		s = &stream{session: sess, notify: make(chan struct{}, 1)}
		sess.register(s)
		go accept(s)
	}
	return s, nil
}

// fail closes the connection and ends every stream with the session's first error.
func (sess *Session) fail(err error) {
	sess.mu.Lock()
	defer sess.mu.Unlock()
	if sess.err == nil {
		sess.err = err
	}
	sess.conn.Close()
	for _, s := range sess.streams {
		s.fail(sess.err)
	}
	clear(sess.streams)
	sess.drained.Broadcast()
	sess.queued.Signal()
}

// send queues a frame, and starts a flush unless one is in progress. A full queue does not block a frame that closes
// a stream, or any on a stalled session, because their requests could then not time out.
func (sess *Session) send(s *stream, p []byte) error {
	sess.mu.Lock()
	for len(p) > 0 && len(sess.out) > maxUnsent && sess.err == nil && !sess.stalled.Load() {
		sess.drained.Wait()
	}
	if err := sess.err; err != nil {
		sess.mu.Unlock()
		return err
	}
	if s.id == 0 {
		sess.register(s)
	}
	sess.out = binary.BigEndian.AppendUint32(sess.out, s.id)
	sess.out = binary.BigEndian.AppendUint32(sess.out, uint32(len(p)))
	sess.out = append(sess.out, p...)
	first := !sess.sending
	sess.sending = true
	sess.mu.Unlock()
	switch {
	case first && sess.isClient:
		sess.queued.Signal()
	case first:
		runtime.Gosched() // let other streams add frames to this batch
		sess.flush()
	}
	return nil
}

// writeLoop sends a client's frames until the session ends. A request that wrote them itself would be stuck once the
// server has stopped reading, and only closing the connection, which fails all other requests, could release it.
func (sess *Session) writeLoop() {
	for {
		sess.mu.Lock()
		for !sess.sending && sess.err == nil {
			sess.queued.Wait()
		}
		ended := sess.err != nil
		sess.mu.Unlock()
		if ended {
			return
		}
		runtime.Gosched() // let other streams add frames to this batch
		sess.flush()
	}
}

// flush writes all queued frames in one call.
func (sess *Session) flush() {
	sess.mu.Lock()
	out := sess.out
	sess.out, sess.spare = sess.spare[:0], nil
	sess.drained.Broadcast()
	sess.mu.Unlock()
	_, err := sess.conn.Write(out)
	clear(out) // may contain secrets
	if err != nil {
		sess.fail(fmt.Errorf("mux: send: %w", err))
		return
	}
	sess.mu.Lock()
	defer sess.mu.Unlock()
	if cap(out) <= maxIdleBuffer {
		sess.spare = out
	}
	sess.sending = len(sess.out) > 0
	if sess.sending && !sess.isClient {
		go sess.flush() // the caller's frame is sent, so do not block it further
	}
}

// closeStream unregisters a locally closed stream and notifies the peer. waitingSince is the time
// of the stream's last write if no response has arrived, and otherwise zero.
func (sess *Session) closeStream(s *stream, waitingSince time.Time) {
	sess.mu.Lock()
	_, open := sess.streams[s.id]
	delete(sess.streams, s.id)
	delete(sess.unused, s)
	timedOut := !waitingSince.IsZero() && time.Since(waitingSince) > stallTimeout
	if sess.isClient && timedOut && sess.lastReceived.Before(waitingSince) {
		sess.stalled.Store(true)
		sess.drained.Broadcast()
	}
	last := sess.finished()
	sess.mu.Unlock()
	switch {
	case last:
		sess.fail(net.ErrClosed)
	case open:
		_ = sess.send(s, nil) // fails only if the session has ended
	}
}
