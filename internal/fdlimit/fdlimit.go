// Package fdlimit keeps incoming connections from taking a process's last file descriptors, because a node exits
// if its store cannot open a file.
package fdlimit

import (
	"net"
	"syscall"
)

// maxReserved is how many descriptors Accept leaves free, unless that is over a quarter of all.
const maxReserved = 64

var limit = openFileLimit()

// Max returns how many descriptors the process may have. Go has raised the soft limit to the hard one.
func Max() int { return limit }

// Accept is l.Accept, except that it closes the connections that arrive while few descriptors are free.
func Accept(l net.Listener) (net.Conn, error) {
	return acceptBelow(l, limit-min(maxReserved, limit/4))
}

// acceptBelow returns the next connection whose descriptor is below ceiling. The kernel assigns the lowest free
// number, so a higher one means that all those below it are in use.
func acceptBelow(l net.Listener, ceiling int) (net.Conn, error) {
	for {
		conn, err := l.Accept()
		if err != nil || descriptor(conn) < ceiling {
			return conn, err
		}
		conn.Close()
	}
}

// descriptor returns the number of conn's descriptor, or -1 if conn is in memory or closed.
func descriptor(conn net.Conn) int {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return -1
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return -1
	}
	number := -1
	_ = raw.Control(func(fd uintptr) { number = int(fd) })
	return number
}
