// Package inherit keeps the caller's file descriptors away from the processes that outlive a command.
//
// A Go program passes on every descriptor that it has inherited, because only those that it opens itself are
// close-on-exec. A daemon would therefore hold the locks and pipes of the script that started it.
package inherit

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// firstExtra is the descriptor of [exec.Cmd.ExtraFiles][0].
const firstExtra = 3

// Descriptors returns the descriptors above standard error that a child process would inherit. It finds none on a
// system that cannot list them.
func Descriptors() (fds []int) {
	dir, err := os.Open("/proc/self/fd")
	if err != nil {
		dir, err = os.Open("/dev/fd")
	}
	if err != nil {
		return nil
	}
	defer dir.Close()

	syscall.ForkLock.Lock() // on macOS, a new socket or pipe becomes close-on-exec in a second step
	defer syscall.ForkLock.Unlock()
	names, _ := dir.Readdirnames(0) // after an error, use the names so far
	for _, name := range names {
		fd, err := strconv.Atoi(name)
		if err != nil || fd < firstExtra {
			continue
		}
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0)
		if err == nil && flags&unix.FD_CLOEXEC == 0 {
			fds = append(fds, fd)
		}
	}
	return fds
}

// Withhold makes cmd start with only its standard streams and its ExtraFiles, which must already be set. Other
// children of this process still inherit everything.
func Withhold(cmd *exec.Cmd) {
	const spare = 8 // starting a process takes a few numbers above the last of ExtraFiles
	var limit syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) // fails only for an unknown resource

	for _, fd := range Descriptors() {
		if uint64(fd+spare) > uint64(limit.Cur) { // ExtraFiles cannot reach it, so no child gets it
			syscall.CloseOnExec(fd)
			continue
		}
		for firstExtra+len(cmd.ExtraFiles) <= fd {
			cmd.ExtraFiles = append(cmd.ExtraFiles, nil) // a nil entry is closed in the child
		}
	}
}
