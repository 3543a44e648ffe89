package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// rate is how many bytes a second come in; 0: there is no limit.
type rate struct{ atomic.Int64 }

// conn is one end of a connection.
type conn struct {
	host          *Host
	peer          *conn
	in, out       *stream
	local, remote net.Addr
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.in.read(b)
	if err != nil && err != io.EOF {
		err = &net.OpError{Op: "read", Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	if err := c.out.write(b); err != nil {
		return 0, &net.OpError{Op: "write", Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
	}
	return len(b), nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.forget()
	c.in.end(net.ErrClosed, syscall.EPIPE)
	c.out.end(io.EOF, net.ErrClosed)
	return nil
}

// CloseWrite ends what this side says, and goes on listening.
func (c *conn) CloseWrite() error {
	c.out.end(io.EOF, net.ErrClosed)
	return nil
}

// Closed says whether this side closed the connection.
func (c *conn) Closed() bool {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	return c.in.readErr == net.ErrClosed
}

// abort is the end of this side's process: what it had not read is lost, and the other side learns it.
func (c *conn) abort() { _ = c.Close() } // it cannot fail

// vanish is the end of this side's machine. The other side learns nothing.
func (c *conn) vanish() {
	c.in.swallow(net.ErrClosed)
	c.out.swallow(nil)
}

// reset is what the other side's machine says to a connection that it does not know.
func (c *conn) reset() {
	c.in.end(syscall.ECONNRESET, syscall.EPIPE)
	c.out.end(io.EOF, syscall.ECONNRESET)
}

func (c *conn) forget() {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	delete(c.host.conns, c)
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	c.in.setDeadline(t)
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.setDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.writeBy = t
	return nil
}

// stream is one direction of a connection.
type stream struct {
	rate *rate // at its reader

	mu       sync.Mutex
	changed  sync.Cond
	unread   []byte
	silent   bool  // what is written vanishes
	readErr  error // when all is read; nil: more may come
	writeErr error
	readBy   time.Time
	writeBy  time.Time
	timer    *time.Timer // wakes the reader at readBy
}

func newStream(r *rate) *stream {
	s := &stream{rate: r}
	s.changed.L = &s.mu
	return s
}

// pieces is how many times a second a slow link brings something: a reader with much room has the first bytes before the last ones are there.
const pieces = 100

func (s *stream) read(b []byte) (n int, err error) {
	s.mu.Lock()
	for len(s.unread) == 0 || s.readErr == net.ErrClosed {
		switch {
		case s.readErr != nil:
			defer s.mu.Unlock()
			return 0, s.readErr
		case len(b) == 0:
			s.mu.Unlock()
			return 0, nil
		case passed(s.readBy):
			s.mu.Unlock()
			return 0, os.ErrDeadlineExceeded
		}
		s.changed.Wait()
	}
	most := int(s.rate.Load())
	if most > 0 {
		b = b[:min(len(b), most/pieces+1)]
	}
	n = copy(b, s.unread)
	if s.unread = s.unread[n:]; len(s.unread) == 0 {
		s.unread = nil
	}
	s.mu.Unlock()
	if most > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(most))
	}
	return n, nil
}

func (s *stream) write(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}
	if passed(s.writeBy) {
		return os.ErrDeadlineExceeded
	}
	if !s.silent {
		s.unread = append(s.unread, b...)
		s.changed.Broadcast()
	}
	return nil
}

// end has the reader and the writer fail from now on, if they do not yet. The reader gets what was written before, unless he closed the
// connection himself.
func (s *stream) end(read, write error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readErr == nil || read == net.ErrClosed {
		s.readErr = read
	}
	if s.writeErr == nil {
		s.writeErr = write
	}
	if read == net.ErrClosed {
		s.unread = nil
		if s.timer != nil {
			s.timer.Stop()
		}
	}
	s.changed.Broadcast()
}

// swallow has all that is written vanish. An error is for the reader.
func (s *stream) swallow(read error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silent = true
	if read != nil {
		s.readErr, s.unread = read, nil
	}
	s.changed.Broadcast()
}

func (s *stream) setDeadline(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readBy = t
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	if !t.IsZero() && s.readErr != net.ErrClosed {
		s.timer = time.AfterFunc(time.Until(t), s.wake)
	}
	s.changed.Broadcast()
}

func passed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (s *stream) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}
