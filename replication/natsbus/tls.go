package natsbus

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
)

// handshakeTLS starts a client TLS handshake immediately, as a TLS-first NATS server requires.
// Other servers send a plaintext INFO line first; it is hidden from TLS and replayed to nats.go
// afterwards, so one attempt works with both kinds.
func handshakeTLS(ctx context.Context, raw net.Conn, settings *tls.Config) (net.Conn, error) {
	below := &infoStripper{Conn: raw, from: bufio.NewReader(raw)}
	conn := tls.Client(below, settings)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return replayConn{conn, io.MultiReader(bytes.NewReader(below.info), conn)}, nil
}

// infoStripper is a connection that removes and saves a leading NATS INFO line, if there is one.
type infoStripper struct {
	net.Conn
	from    *bufio.Reader // its buffer size limits the length of the INFO line
	started bool
	info    []byte
}

// Read implements net.Conn.
func (s *infoStripper) Read(p []byte) (int, error) {
	if !s.started {
		s.started = true
		if first, _ := s.from.Peek(1); string(first) == "I" { // no TLS record starts with this byte
			line, err := s.from.ReadSlice('\n')
			if err != nil {
				return 0, err
			}
			s.info = bytes.Clone(line)
		}
	}
	return s.from.Read(p)
}

// replayConn is a connection whose reads first return bytes that were read ahead, such as the NATS INFO line.
type replayConn struct {
	net.Conn
	from io.Reader
}

// Read implements net.Conn.
func (c replayConn) Read(p []byte) (int, error) { return c.from.Read(p) }

// NetConn returns the underlying connection, so that a TLS configuration that tracks c can tell when it has closed.
func (c replayConn) NetConn() net.Conn { return c.Conn }
