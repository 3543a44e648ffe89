//go:build unix

package hangup

import (
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// poll returns the indexes of the sockets whose descriptors report that the peer has closed its connection.
func poll(sockets []Socket) (indexes []int) {
	if !slices.ContainsFunc(sockets, func(s Socket) bool { return s.raw != nil }) {
		return nil
	}
	var event int16 = unix.POLLHUP
	if runtime.GOOS == "linux" { // which reports POLLHUP only once both directions are closed
		event = 0x2000 // POLLRDHUP, which package unix does not define for other systems
	}
	fds := make([]unix.PollFd, len(sockets))
	for i, s := range sockets {
		fds[i].Fd = -1 // which the kernel ignores
		if s.raw != nil {
			fds[i] = unix.PollFd{Fd: int32(s.fd), Events: event}
		}
	}

	if _, err := unix.Poll(fds, 0); err != nil { // a signal interrupts the call only if no descriptor has an event
		return nil
	}
	for i, fd := range fds {
		if fd.Revents&event != 0 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
