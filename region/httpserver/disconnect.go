package httpserver

import (
	"context"
	"net"
	"syscall"
)

// Disconnected reports whether the client of the request that ctx belongs to has closed its connection. It asks the
// kernel, because ctx may be canceled only after that client's next request has arrived. It never blocks.
func Disconnected(ctx context.Context) bool {
	if ctx.Err() != nil {
		return true
	}
	tc, ok := ctx.Value(connKey{}).(*trackedConn)
	return ok && closedByPeer(tc.Conn)
}

// closedByPeer reports whether the socket under c's TLS wrappers, if there is one, has received a FIN or a reset.
func closedByPeer(c net.Conn) (closed bool) {
	if wrapper, ok := c.(interface{ NetConn() net.Conn }); ok {
		return closedByPeer(wrapper.NetConn())
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { closed = hungUp(fd) }) // fails only if the server has closed the socket
	return closed
}
