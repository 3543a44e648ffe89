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
	"time"
)

// Session limits.
const (
	// Receive buffer limits per stream, in bytes, on the server and on the client.
	serverBufferLimit, clientBufferLimit = 128 << 10, 5 << 20

	maxStreams    = 4096
	maxUnsent     = 1 << 20 // bytes queued for sending before Write blocks
	maxIdleBuffer = 64 << 10
	// deadPeerTimeout detects a dead server. If a stream is closed after waiting this long for a
	// response, and nothing arrived on any stream in that time, the whole connection is closed too.
	deadPeerTimeout = time.Second
)

// A Session is a connection that carries multiplexed streams.
type Session struct {
	conn net.Conn

	mu           sync.Mutex
	drained      sync.Cond // signaled when out drains or the session fails
	streams      map[uint32]*stream
	lastID       uint32 // highest stream ID assigned; IDs are never reused
	out          []byte // frames queued for sending
	spare        []byte // buffer to swap with out on the next flush
	sending      bool
	lastReceived time.Time // arrival time of the latest frame
	isClient     bool      // true on the client side
	retired      bool
	err          error // non-nil once the session has ended
}

func newSession(conn net.Conn) *Session {
	sess := &Session{conn: conn, streams: map[uint32]*stream{}}
	sess.drained.L = &sess.mu
	return sess
}

// Dial starts a client session on conn. The other end must call Serve.
func Dial(conn net.Conn) *Session {
	sess := newSession(conn)
	sess.isClient = true
	go func() { sess.fail(sess.receive(clientBufferLimit, nil)) }()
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
	return &stream{session: sess, notify: make(chan struct{}, 1)}, nil
}

// Retire closes the connection as soon as it has no open streams.
func (sess *Session) Retire() {
	sess.mu.Lock()
	sess.retired = true
	last := len(sess.streams) == 0
	sess.mu.Unlock()
	if last {
		sess.fail(net.ErrClosed)
	}
}

// register assigns the next stream ID to s when its first frame is sent or received. The caller
// must hold sess.mu.
func (sess *Session) register(s *stream) {
	sess.lastID++
	s.id = sess.lastID
	sess.streams[s.id] = s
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
}

// send queues a frame and flushes the queue unless another goroutine is already doing so.
func (sess *Session) send(s *stream, p []byte) error {
	sess.mu.Lock()
	for len(sess.out) > maxUnsent && sess.err == nil {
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
	if first {
		runtime.Gosched() // let other streams add frames to this batch
		sess.flush()
	}
	return nil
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
	if sess.sending {
		go sess.flush() // the caller's frame is sent, so do not block it further
	}
}

// closeStream unregisters a locally closed stream and notifies the peer. waitingSince is the time
// of the stream's last write if no response has arrived, and otherwise zero.
func (sess *Session) closeStream(s *stream, waitingSince time.Time) {
	sess.mu.Lock()
	_, open := sess.streams[s.id]
	delete(sess.streams, s.id)
	last := sess.retired && len(sess.streams) == 0
	timedOut := !waitingSince.IsZero() && time.Since(waitingSince) > deadPeerTimeout
	dead := sess.isClient && timedOut && sess.lastReceived.Before(waitingSince)
	sess.mu.Unlock()
	switch {
	case dead:
		sess.fail(errors.New("mux: peer is not responding"))
	case last:
		sess.fail(net.ErrClosed)
	case open:
		_ = sess.send(s, nil) // fails only if the session has ended
	}
}
