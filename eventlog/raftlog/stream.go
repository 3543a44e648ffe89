package raftlog

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// contextDialer is a raft.StreamLayer whose dials can be canceled.
type contextDialer interface {
	DialContext(ctx context.Context, to raft.ServerAddress) (net.Conn, error)
}

// closingStream closes its outgoing connections when ctx is done, and cancels the dials of a contextDialer. Raft's
// shutdown would otherwise wait until its RPCs to a silent peer time out.
type closingStream struct {
	raft.StreamLayer
	ctx context.Context
}

// Dial implements raft.StreamLayer.
func (s closingStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.dial(to, timeout)
	if err != nil {
		return nil, err
	}
	unregister := context.AfterFunc(s.ctx, func() { conn.Close() })
	return &closingConn{conn, unregister}, nil
}

func (s closingStream) dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if s.ctx.Err() != nil {
		return nil, raft.ErrTransportShutdown
	}
	d, ok := s.StreamLayer.(contextDialer)
	if !ok {
		return s.StreamLayer.Dial(to, timeout)
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return d.DialContext(ctx, to)
}

// closingConn is a connection of a closingStream.
type closingConn struct {
	net.Conn
	unregister func() bool
}

// Close implements net.Conn.
func (c *closingConn) Close() error {
	c.unregister()
	return c.Conn.Close()
}
