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

// rate is an inbound bandwidth limit in bytes per second. Zero means unlimited.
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
	// A host's connections are closed one at a time. It must not report the failure of one on another.
	err := net.ErrClosed
	if !c.host.ended.Load() {
		err = c.out.write(b)
	}
	if err != nil {
		return 0, &net.OpError{Op: "write", Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
	}
	return len(b), nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.unregister()
	c.in.fail(net.ErrClosed, syscall.EPIPE)
	c.out.fail(io.EOF, net.ErrClosed)
	return nil
}

// CloseWrite half-closes the connection: the peer reads EOF, and this end can still read.
func (c *conn) CloseWrite() error {
	c.out.fail(io.EOF, net.ErrClosed)
	return nil
}

// Closed reports whether this end has closed the connection.
func (c *conn) Closed() bool {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	return c.in.readErr == net.ErrClosed
}

// abort simulates a process crash: unread data is lost and the peer reads EOF.
func (c *conn) abort() { _ = c.Close() } // Close never fails

// vanish simulates a power loss: traffic is dropped in both directions and the peer is not
// notified.
func (c *conn) vanish() {
	c.in.blackhole(net.ErrClosed)
	c.out.blackhole(nil)
}

// reset simulates receiving a TCP RST from a peer that has rebooted.
func (c *conn) reset() {
	c.in.fail(syscall.ECONNRESET, syscall.EPIPE)
	c.out.fail(io.EOF, syscall.ECONNRESET)
}

func (c *conn) unregister() {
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
	c.out.writeDeadline = t
	return nil
}

// stream is one direction of a connection.
type stream struct {
	rate *rate // the reading host's bandwidth limit

	mu            sync.Mutex
	changed       sync.Cond
	unread        []byte
	discard       bool  // writes succeed but are discarded
	readErr       error // returned once unread is drained; nil while open
	writeErr      error
	readDeadline  time.Time
	writeDeadline time.Time
	timer         *time.Timer // wakes the reader at readDeadline
}

func newStream(r *rate) *stream {
	s := &stream{rate: r}
	s.changed.L = &s.mu
	return s
}

// chunksPerSecond is the delivery granularity of a rate-limited link, so that a large Read returns
// early data promptly.
const chunksPerSecond = 100

// read blocks until there is data, an error or an expired deadline. Buffered data comes before any
// error except net.ErrClosed, which means that the reader closed its own end. Under a bandwidth limit,
// read returns a small chunk and sleeps for as long as that chunk takes to transfer.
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
		case expired(s.readDeadline):
			s.mu.Unlock()
			return 0, os.ErrDeadlineExceeded
		}
		s.changed.Wait()
	}
	bytesPerSecond := int(s.rate.Load())
	if bytesPerSecond > 0 {
		b = b[:min(len(b), bytesPerSecond/chunksPerSecond+1)]
	}
	n = copy(b, s.unread)
	s.unread = s.unread[n:]
	if len(s.unread) == 0 {
		s.unread = nil
	}
	s.mu.Unlock()
	if bytesPerSecond > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(bytesPerSecond))
	}
	return n, nil
}

func (s *stream) write(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}
	if expired(s.writeDeadline) {
		return os.ErrDeadlineExceeded
	}
	if !s.discard {
		s.unread = append(s.unread, b...)
		s.changed.Broadcast()
	}
	return nil
}

// fail sets the errors for future reads and writes, unless they are already set. Buffered data
// stays readable unless the reader itself closed the connection (net.ErrClosed).
func (s *stream) fail(read, write error) {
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

// blackhole discards all future writes. If read is not nil, reads fail with it.
func (s *stream) blackhole(read error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.discard = true
	if read != nil {
		s.readErr, s.unread = read, nil
	}
	s.changed.Broadcast()
}

func (s *stream) setDeadline(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readDeadline = t
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	if !t.IsZero() && s.readErr != net.ErrClosed {
		s.timer = time.AfterFunc(time.Until(t), s.wake)
	}
	s.changed.Broadcast()
}

func expired(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func (s *stream) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}
