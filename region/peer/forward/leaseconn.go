package forward

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// maxFrame is the size limit of a read lease message in bytes. The largest message, which announces
// a write to every hash bucket of keys, is under 4 KiB.
const maxFrame = 8 << 10

// sendTimeout bounds a blocked Send. Socket buffers hold thousands of frames, so a Send blocks only
// if the peer has stopped reading.
const sendTimeout = 250 * time.Millisecond

// LeaseHello is the first message on a LeaseConn. It identifies the dialing node and the term of
// the leader that it expects.
type LeaseHello struct {
	_    struct{} `cbor:",toarray"`
	ID   string   // Raft server ID
	Term uint64
}

// LeaseConn carries the messages of package lease, in order, between a node and its leader. Send is
// safe for concurrent use, but only one goroutine may call Receive.
type LeaseConn struct {
	conn net.Conn
	in   *bufio.Reader
	mu   sync.Mutex // serializes Send
}

// NewLeaseConn returns a LeaseConn over conn.
func NewLeaseConn(conn net.Conn) *LeaseConn {
	return &LeaseConn{conn: conn, in: bufio.NewReaderSize(conn, 512)}
}

// Frame encodes v for a LeaseConn as a 16-bit big-endian length followed by CBOR.
func Frame(v any) []byte {
	body := canonical.Marshal(v)
	return append(binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(body)), uint16(len(body))), body...)
}

// Send writes a message encoded by Frame. On error it closes the connection.
func (l *LeaseConn) Send(frame []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	if err == nil {
		_, err = l.conn.Write(frame)
	}
	if err != nil {
		l.conn.Close()
		return fmt.Errorf("send lease message: %w", err)
	}
	return nil
}

// Receive reads a message into v. It returns os.ErrDeadlineExceeded if no byte arrives before the
// deadline; a zero deadline means no limit. Any other error leaves the connection unusable.
func (l *LeaseConn) Receive(v any, deadline time.Time) error {
	if err := l.conn.SetReadDeadline(deadline); err != nil {
		return fmt.Errorf("receive lease message: %w", err)
	}
	if _, err := l.in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
		return os.ErrDeadlineExceeded
	}
	return readFrame(l.in, v)
}

// Interrupt unblocks a pending Receive. It may miss a Receive that starts concurrently.
func (l *LeaseConn) Interrupt() { _ = l.conn.SetReadDeadline(time.Unix(1, 0)) }

// readFrame reads one length-prefixed CBOR message into v.
func readFrame(r io.Reader, v any) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return fmt.Errorf("receive lease message: %w", err)
	}
	n := binary.BigEndian.Uint16(size[:])
	if n > maxFrame {
		return fmt.Errorf("lease message of %d bytes exceeds the limit of %d", n, maxFrame)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return fmt.Errorf("receive lease message: %w", err)
	}
	return canonical.Unmarshal(body, v)
}

// Close closes the connection.
func (l *LeaseConn) Close() error { return l.conn.Close() }
