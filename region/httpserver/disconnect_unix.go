//go:build unix

package httpserver

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// hungUp reports whether a socket's peer has closed its connection.
func hungUp(fd uintptr) bool {
	var event int16 = unix.POLLHUP
	if runtime.GOOS == "linux" { // which reports POLLHUP only once both directions are closed
		event = 0x2000 // POLLRDHUP, which package unix does not define for other systems
	}
	fds := []unix.PollFd{{Fd: int32(fd), Events: event}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&event != 0
}
