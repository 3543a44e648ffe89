package xksproxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
)

// MemListener is an in-memory net.Listener with a matching dialer, for use in virtual time. Create one
// with [NewMemListener].
type MemListener struct {
	accepts chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

// NewMemListener returns a new in-memory listener.
func NewMemListener() *MemListener {
	return &MemListener{accepts: make(chan net.Conn), closed: make(chan struct{})}
}

// Dial connects to the listener, ignoring the address.
func (l *MemListener) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	a, b := net.Pipe()
	ours, theirs := newBuffered(a), newBuffered(b)
	select {
	case l.accepts <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, errors.Join(errors.New("connection refused"), ours.Close(), theirs.Close())
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), ours.Close(), theirs.Close())
	}
}

// Accept implements net.Listener.
func (l *MemListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepts:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *MemListener) Close() error { l.once.Do(func() { close(l.closed) }); return nil }

// Addr implements net.Listener.
func (l *MemListener) Addr() net.Addr { return &net.TCPAddr{} }

// buffered adds a write buffer to one end of a net.Pipe, so that it behaves like a socket.
type buffered struct {
	net.Conn
	out    chan []byte
	closed chan struct{}
	once   sync.Once
}

func newBuffered(c net.Conn) *buffered {
	b := &buffered{Conn: c, out: make(chan []byte, 16), closed: make(chan struct{})}
	go b.send()
	return b
}

func (b *buffered) Write(p []byte) (int, error) {
	select {
	case b.out <- bytes.Clone(p):
		return len(p), nil
	case <-b.closed:
		return 0, io.ErrClosedPipe
	}
}

// send copies buffered writes to the pipe and flushes the remainder after Close.
func (b *buffered) send() {
	defer b.Conn.Close()
	defer b.Close()
	for {
		select {
		case p := <-b.out:
			if _, err := b.Conn.Write(p); err != nil {
				return
			}
		case <-b.closed:
			for len(b.out) > 0 {
				if _, err := b.Conn.Write(<-b.out); err != nil {
					return
				}
			}
			return
		}
	}
}

func (b *buffered) Close() error { b.once.Do(func() { close(b.closed) }); return nil }
