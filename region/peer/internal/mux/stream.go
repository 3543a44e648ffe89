package mux

import (
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// stream is one logical connection in a Session. Only one goroutine may read at a time.
type stream struct {
	session *Session
	id      uint32        // guarded by session.mu; 0 until the first frame
	notify  chan struct{} // wakes the reader on data, an error or a new deadline
	timer   *time.Timer   // read deadline timer, owned by the reader

	mu           sync.Mutex
	in           []byte    // receive buffer
	read         int       // bytes of in already consumed
	err          error     // returned once in is drained
	deadline     time.Time // read deadline; zero means none
	waitingSince time.Time // time of the last Write; zeroed when data arrives
}

var _ net.Conn = (*stream)(nil)

func (s *stream) wake() {
	select {
	case s.notify <- struct{}{}:
	default:
	}
}

// fail makes Read return err once the buffered data is consumed. The first error wins.
func (s *stream) fail(err error) {
	s.mu.Lock()
	if s.err == nil {
		s.err = err
	}
	s.mu.Unlock()
	s.wake()
}

// deliver appends p to the receive buffer. It fails if more than limit bytes would be unread.
func (s *stream) deliver(p []byte, limit int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.read == len(s.in) {
		s.in, s.read = s.in[:0], 0
	}
	if len(s.in)-s.read+len(p) > limit {
		return fmt.Errorf("mux: stream receive buffer exceeds %d bytes", limit)
	}
	s.in = append(s.in, p...)
	s.waitingSince = time.Time{}
	s.wake()
	return nil
}

// Read implements net.Conn. It returns the unread bytes of the receive buffer, s.in[s.read:]. If there are
// none, it waits for data, an error or the read deadline. s.notify signals a change to any of the three.
func (s *stream) Read(p []byte) (int, error) {
	for {
		s.mu.Lock()
		if s.read < len(s.in) {
			n := copy(p, s.in[s.read:])
			clear(s.in[s.read : s.read+n]) // may contain secrets
			s.read += n
			if s.read == len(s.in) && cap(s.in) > maxIdleBuffer { // release a large buffer once it is drained
				s.in, s.read = nil, 0
			}
			s.mu.Unlock()
			return n, nil
		}
		err, deadline := s.err, s.deadline
		s.mu.Unlock()
		switch {
		case err != nil:
			return 0, err
		case deadline.IsZero():
			<-s.notify
			continue
		}
		left := time.Until(deadline)
		if left <= 0 {
			return 0, os.ErrDeadlineExceeded
		}
		if s.timer == nil {
			s.timer = time.NewTimer(left)
		} else {
			s.timer.Reset(left)
		}
		select {
		case <-s.notify:
			s.timer.Stop()
		case <-s.timer.C:
		}
	}
}

// Write implements net.Conn.
func (s *stream) Write(p []byte) (int, error) {
	s.mu.Lock()
	err := s.err
	s.waitingSince = time.Now()
	s.mu.Unlock()
	if err == nil && len(p) > 0 {
		err = s.session.send(s, p)
	}
	if err != nil {
		s.fail(err) // a failed session does not notify unregistered streams
		return 0, err
	}
	return len(p), nil
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.mu.Lock()
	waitingSince := s.waitingSince
	s.mu.Unlock()
	s.fail(net.ErrClosed)
	s.session.closeStream(s, waitingSince)
	return nil
}

// Silent reports whether the stream can take another request: it is open, it has no unread data, and its session has
// not stalled.
func (s *stream) Silent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err == nil && s.read == len(s.in) && !s.session.stalled.Load()
}

// LocalAddr implements net.Conn.
func (s *stream) LocalAddr() net.Addr { return s.session.conn.LocalAddr() }

// RemoteAddr implements net.Conn.
func (s *stream) RemoteAddr() net.Addr { return s.session.conn.RemoteAddr() }

// SetReadDeadline implements net.Conn.
func (s *stream) SetReadDeadline(deadline time.Time) error {
	s.mu.Lock()
	sooner := !deadline.IsZero() && (s.deadline.IsZero() || deadline.Before(s.deadline))
	s.deadline = deadline
	s.mu.Unlock()
	if sooner {
		s.wake() // make a blocked Read pick up the new deadline
	}
	return nil
}

// SetWriteDeadline does nothing, because writes are batched across streams.
func (s *stream) SetWriteDeadline(time.Time) error { return nil }

// SetDeadline implements net.Conn.
func (s *stream) SetDeadline(deadline time.Time) error { return s.SetReadDeadline(deadline) }
