// Package deadpeer makes the kernel close a TCP connection whose packets no longer arrive, because a firewall drops
// them or the peer's machine has vanished.
//
// Pings cannot tell such a connection from one with injected latency, or to a busy or paused process. TCP can, because
// latency is injected above it, and a kernel acknowledges data for a process until its receive buffer is full.
package deadpeer

import (
	"errors"
	"net"
	"time"
)

// Timeouts says when the kernel gives up a connection.
type Timeouts struct {
	// Ack is how long sent data may stay unacknowledged.
	Ack time.Duration
	// KeepAlive covers a connection that only waits for a response.
	KeepAlive net.KeepAliveConfig
	// MaxRetransmit, if set, caps the exponential backoff of retransmissions, so that one of them follows soon after
	// an outage. It needs Linux 6.15, and is ignored elsewhere.
	MaxRetransmit time.Duration
}

// Set applies t to the TCP connection under conn's wrappers, such as TLS. It does nothing if there is none.
func (t Timeouts) Set(conn net.Conn) error {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return t.Set(wrapper.NetConn())
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) { optionErr = t.setOptions(int(fd)) })
	return errors.Join(err, optionErr, tcp.SetKeepAliveConfig(t.KeepAlive))
}
