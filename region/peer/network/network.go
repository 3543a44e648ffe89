// Package network abstracts the network between a cluster's processes.
//
// Nodes, the gateway and CLI commands listen and dial through a Network. [TCP] uses the
// operating system, and package memnet provides an in-memory implementation for clusters in one
// process.
package network

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"syscall"
	"time"
)

// Network creates listeners and connections. Implementations must be safe for concurrent use.
type Network interface {
	// Listen listens on addr, which has the form host:port.
	Listen(addr string) (net.Listener, error)
	// DialContext opens a connection, like net.Dialer.DialContext.
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// TCP is a Network that uses the operating system's TCP stack.
type TCP struct{ net.Dialer }

// Listen implements Network.
func (*TCP) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// Or returns n, or a TCP network if n is nil.
func Or(n Network) Network { return cmp.Or[Network](n, new(TCP)) }

// idleConnTimeout is well below the time after which a Meridian server closes an idle connection. A client must close
// it first: a POST that crosses the server's close fails, and net/http does not repeat it.
const idleConnTimeout = 30 * time.Second

// HTTP returns an http.Transport that dials through n, or through TCP if n is nil.
func HTTP(n Network) *http.Transport {
	return &http.Transport{DialContext: Or(n).DialContext, IdleConnTimeout: idleConnTimeout}
}

// Closed reports whether conn was closed locally. known is false if conn's type does not expose
// that state.
func Closed(conn net.Conn) (closed, known bool) {
	switch c := conn.(type) {
	case interface{ Closed() bool }:
		return c.Closed(), true
	case interface{ NetConn() net.Conn }:
		return Closed(c.NetConn())
	case syscall.Conn:
		raw, err := c.SyscallConn()
		return err != nil || raw.Control(func(uintptr) {}) != nil, true
	}
	return false, false
}
