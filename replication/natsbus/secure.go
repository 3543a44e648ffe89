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

// secure begins TLS at once, as a silent port wants it. A port that is not silent yet has sent its line INFO before: TLS must not see that,
// and nats.go gets it afterwards. So one attempt reaches both kinds.
func secure(ctx context.Context, raw net.Conn, settings *tls.Config) (net.Conn, error) {
	below := &greeted{Conn: raw, from: bufio.NewReader(raw)}
	conn := tls.Client(below, settings)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("secure the connection: %w", err)
	}
	return secured{conn, io.MultiReader(bytes.NewReader(below.info), conn)}, nil
}

// greeted is a connection without the line INFO at its beginning, if it has one.
type greeted struct {
	net.Conn
	from  *bufio.Reader // bounds the line
	begun bool
	info  []byte
}

// Read implements net.Conn.
func (c *greeted) Read(p []byte) (int, error) {
	if !c.begun {
		c.begun = true
		if first, _ := c.from.Peek(1); string(first) == "I" { // no record of TLS begins so
			line, err := c.from.ReadSlice('\n')
			if err != nil {
				return 0, err
			}
			c.info = bytes.Clone(line)
		}
	}
	return c.from.Read(p)
}

// secured is a connection as nats.go reads it.
type secured struct {
	net.Conn
	from io.Reader
}

// Read implements net.Conn.
func (c secured) Read(p []byte) (int, error) { return c.from.Read(p) }
