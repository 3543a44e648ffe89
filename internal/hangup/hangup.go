// Package hangup asks the kernel which clients have closed their connections. A request's context is no substitute,
// because it may be canceled only after that client's next request has arrived.
package hangup

import (
	"context"
	"net"
	"syscall"
)

// A Socket is the server's end of a connection. The zero value stands for a connection without one, as in memory,
// and never hangs up.
type Socket struct {
	raw syscall.RawConn
	fd  uintptr // may belong to another file once raw is closed
}

// SocketOf returns the socket under c's TLS wrappers, if there is one.
func SocketOf(c net.Conn) Socket {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return SocketOf(wrapper.NetConn())
	}
	conn, ok := c.(syscall.Conn)
	if !ok {
		return Socket{}
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return Socket{}
	}
	var s Socket
	_ = raw.Control(func(fd uintptr) { s = Socket{raw, fd} }) // fails only if the server has closed the socket
	return s
}

// ConnKey is the context key for a request's connection, which must have the method Socket() Socket.
type ConnKey struct{}

// FromContext returns the socket of the request that ctx belongs to.
func FromContext(ctx context.Context) Socket {
	conn, ok := ctx.Value(ConnKey{}).(interface{ Socket() Socket })
	if !ok {
		return Socket{}
	}
	return conn.Socket()
}

// HungUp reports whether s has received a FIN or a reset, and the server has not closed it. It never blocks.
func (s Socket) HungUp() bool { return len(Poll([]Socket{s})) > 0 }

// Poll returns the indexes of the sockets that have hung up, in ascending order. It makes at most one system call.
func Poll(sockets []Socket) (hungUp []int) {
	for _, i := range poll(sockets) {
		// A socket that is still open had its descriptor throughout the call, so the event was its own.
		if sockets[i].isOpen() {
			hungUp = append(hungUp, i)
		}
	}
	return hungUp
}

func (s Socket) isOpen() bool { return s.raw.Control(func(uintptr) {}) == nil }
