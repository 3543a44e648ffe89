// Package fdlimit keeps connections from taking a process's last file descriptors, because a node exits if its
// store cannot open a file.
//
// A connection gets a descriptor only while a reserve stays free, if necessary after closing idle clients. Clients
// must leave more free than other connections, so that their requests can still be forwarded.
package fdlimit

import (
	"context"
	"net"
	"syscall"
	"time"
)

// process is shared by all servers, as the descriptors are.
var process = newGuard(openFileLimit(), isOpen)

// Max returns how many descriptors the process may have. Go has raised the soft limit to the hard one.
func Max() int { return process.limit }

// A Client is an accepted connection that may be closed to make room for another.
type Client interface {
	// EvictableSince returns the time of the latest request, and whether the connection may be closed now.
	EvictableSince() (since time.Time, ok bool)
	// Evict ends the connection and returns true, unless it has just stopped being evictable.
	Evict() bool
}

// Admit blocks until the process can spare the descriptor of conn, which belongs to c. Meanwhile, later clients wait
// in the kernel's backlog, where they hold no descriptor. Call [Release] once conn is closed.
func Admit(c Client, conn net.Conn) { process.admit(c, conn) }

// Release forgets a client that [Admit] let in.
func Release(c Client) { process.release(c) }

// Accept is l.Accept for the ports of other nodes, which redial. It closes the connections that the process cannot
// spare a descriptor for.
func Accept(l net.Listener) (net.Conn, error) { return process.accept(l) }

// Dial calls dial, which opens a connection to forward a request on, once the process can spare a descriptor.
func Dial(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
	return process.dial(ctx, dial)
}

// A socket is a connection that has a descriptor.
type socket interface {
	net.Conn
	syscall.Conn
}

// socketOf returns the socket under c's TLS wrappers, or nil for a multiplexed stream or an in-memory connection.
func socketOf(c net.Conn) socket {
	switch inner := c.(type) {
	case socket:
		return inner
	case interface{ NetConn() net.Conn }:
		return socketOf(inner.NetConn())
	}
	return nil
}

// descriptor returns the number of s's descriptor, or -1 if s is closed.
func descriptor(s socket) int {
	number := -1
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { number = int(fd) })
	}
	return number
}
