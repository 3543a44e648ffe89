package fault

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Limits in bytes on the data that a connection buffers per direction, and on one buffered chunk.
const (
	maxHeld  = 1 << 20
	maxChunk = 32 << 10
)

// flushTimeout limits each write of delayed bytes after Close.
const flushTimeout = 5 * time.Second

// conn is a net.Conn subject to fault rules. I/O goes straight to the underlying connection until a
// rule first applies. From then on, a pump goroutine moves that direction's bytes through a delay
// queue.
type conn struct {
	net.Conn // underlying connection
	layer    *Layer
	dst      string
	rpc      bool

	out, in       *queue
	readMu        sync.Mutex // serializes Read
	writeMu       sync.Mutex // serializes Write
	readDeadline  *deadline
	writeDeadline *deadline

	mu      sync.Mutex // guards the fields below and the underlying connection's deadlines
	pumpIn  bool
	pumpOut bool
	closed  bool
	done    chan struct{} // closed by Close
}

func newConn(l *Layer, base net.Conn, dst string, rpc bool) *conn {
	return &conn{
		Conn: base, layer: l, dst: dst, rpc: rpc,
		out: newQueue(), in: newQueue(),
		readDeadline: newDeadline(), writeDeadline: newDeadline(),
		done: make(chan struct{}),
	}
}

// NetConn returns the underlying connection, so that its socket options can be set.
func (c *conn) NetConn() net.Conn { return c.Conn }

func (c *conn) link() link { return c.layer.current().link(c.layer.self, c.dst) }

// Read returns received bytes once their delay has elapsed and the link is not partitioned.
func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.readMu.Lock()
	defer c.readMu.Unlock()
	if !c.pumping(&c.pumpIn) && c.link().clear() {
		n, err := c.Conn.Read(b)
		k := c.link()
		if k.clear() || n == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		// A rule was installed while Read was blocked, so apply it to the bytes just read.
		c.in.push(b[:n], c.layer.sampleDelay(k.in))
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			c.in.fail(err)
		}
	}
	c.startIn()
	return c.readQueued(b)
}

// readQueued reads from the inbound delay queue, blocking until data is due.
func (c *conn) readQueued(b []byte) (int, error) {
	for {
		if c.isClosed() {
			return 0, net.ErrClosed
		}
		expired := c.readDeadline.wait()
		select {
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		default:
		}
		s := c.layer.current()
		changed := c.in.watch()
		var wait time.Duration
		if k := s.link(c.layer.self, c.dst); !k.partitioned {
			n, due, err := c.in.pop(b, k.in)
			if n > 0 || err != nil {
				return n, err
			}
			wait = due
		}
		waitAny(wait, changed, s.replaced, expired, c.done)
	}
}

// Write sends b directly, or queues it if the link is delayed or partitioned.
func (c *conn) Write(b []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	k := c.link()
	if c.rpc && c.layer.chance(1-(1-k.drop)*(1-k.duplicate)) {
		c.reset()
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.ECONNRESET}
	}
	if !c.pumping(&c.pumpOut) && k.clear() {
		return c.Conn.Write(b)
	}
	c.startOut()
	done := 0
	for done < len(b) {
		n, err := c.enqueue(b[done:])
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// enqueue adds one chunk of b to the outbound queue, blocking while the queue is full.
func (c *conn) enqueue(b []byte) (int, error) {
	for {
		if c.isClosed() {
			return 0, net.ErrClosed
		}
		expired := c.writeDeadline.wait()
		select {
		case <-expired:
			return 0, os.ErrDeadlineExceeded
		default:
		}
		changed := c.out.watch()
		if err := c.out.failed(); err != nil {
			return 0, err
		}
		if c.out.hasSpace() {
			chunk := b[:min(len(b), maxChunk)]
			c.out.push(chunk, c.layer.sampleDelay(c.link().out))
			return len(chunk), nil
		}
		waitAny(0, changed, nil, expired, c.done)
	}
}

func (c *conn) pumping(flag *bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *flag
}

func (c *conn) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// startIn starts the inbound pump. The caller holds readMu, so no other goroutine is reading the
// underlying connection.
func (c *conn) startIn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pumpIn || c.closed {
		return
	}
	c.pumpIn = true
	_ = c.Conn.SetReadDeadline(time.Time{}) // readQueued enforces the deadline from now on
	go c.receive()
}

func (c *conn) startOut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pumpOut || c.closed {
		return
	}
	c.pumpOut = true
	_ = c.Conn.SetWriteDeadline(time.Time{})
	go c.send()
}

// receive is the inbound pump. It fills the queue until the underlying connection fails, or until
// Close if the queue is full.
func (c *conn) receive() {
	if c.in.failed() != nil {
		return
	}
	buf := make([]byte, maxChunk)
	for {
		n, err := c.Conn.Read(buf)
		if n > 0 {
			c.in.push(buf[:n], c.layer.sampleDelay(c.link().in))
		}
		if err != nil {
			c.in.fail(err)
			return
		}
		for changed := c.in.watch(); !c.in.hasSpace(); changed = c.in.watch() {
			if c.isClosed() {
				return
			}
			waitAny(0, changed, nil, nil, c.done)
		}
	}
}

// send is the goroutine that writes the bytes queued in c.out to the underlying connection, once their
// injected delay has elapsed. It holds them while the link is partitioned. After Close, it flushes
// delayed bytes, discards those blocked by a partition, and closes the underlying connection.
func (c *conn) send() {
	buf := make([]byte, maxChunk)
	for {
		rules := c.layer.current()
		queueChanged := c.out.watch() // before reading the queue, so that no change is missed
		closed := c.isClosed()
		k := rules.link(c.layer.self, c.dst)
		if closed && (k.partitioned || c.out.empty()) {
			c.Conn.Close()
			return
		}
		var wait time.Duration // 0 means no timeout
		if !k.partitioned {
			n, untilDue, err := c.out.pop(buf, k.out)
			if err != nil {
				c.Conn.Close()
				return
			}
			if n > 0 {
				if closed {
					_ = c.Conn.SetWriteDeadline(time.Now().Add(flushTimeout))
				}
				if _, err := c.Conn.Write(buf[:n]); err != nil {
					c.out.fail(err) // reported by later calls to Write and pop
				}
				continue
			}
			wait = untilDue
		}
		done := c.done
		if closed {
			done = nil // already closed; selecting on it would spin
		}
		// Sleep until bytes are due, the queue or the fault rules change, or Close is called.
		var noDeadline <-chan struct{}
		waitAny(wait, queueChanged, rules.replaced, noDeadline, done)
	}
}

// Close closes the connection. Delayed bytes are still delivered unless the link is partitioned.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	c.closed = true
	close(c.done)
	c.readDeadline.stop()
	c.writeDeadline.stop()
	if c.pumpOut {
		_ = c.Conn.SetWriteDeadline(time.Now().Add(flushTimeout))
		return nil // the outbound pump closes the underlying connection
	}
	return c.Conn.Close()
}

// reset aborts the connection with a TCP reset, discarding queued bytes.
func (c *conn) reset() {
	if t, ok := c.Conn.(interface{ SetLinger(sec int) error }); ok {
		_ = t.SetLinger(0)
	}
	c.Conn.Close()
	_ = c.Close()
}

// SetDeadline implements [net.Conn].
func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (c *conn) SetReadDeadline(t time.Time) error {
	return c.setDeadline(t, c.readDeadline, &c.pumpIn, c.Conn.SetReadDeadline)
}

// SetWriteDeadline implements [net.Conn].
func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadline(t, c.writeDeadline, &c.pumpOut, c.Conn.SetWriteDeadline)
}

func (c *conn) setDeadline(t time.Time, d *deadline, pump *bool, base func(time.Time) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	d.set(t)
	if *pump {
		return nil
	}
	return base(t)
}
