package seeded

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// observer is nil unless the patched package syscall defines it; see scripts/simgo/add/syscall.go.txt.
//
//go:linkname observer syscall.meridianObserver
var observer *func(trap uintptr, args [4]uintptr, result uintptr)

// ObserveDisk reports the seeded bubble's successful writes and syncs, before the system calls return. The offset
// of a write is -1 if it is unknown. ObserveDisk returns false if this program cannot observe system calls.
func ObserveDisk(wrote func(fd int, offset, length int64), synced func(fd int)) bool {
	if observer == nil {
		return false
	}
	*observer = func(trap uintptr, args [4]uintptr, result uintptr) {
		fd := int(args[0])
		switch trap {
		case syscall.SYS_FSYNC, syscall.SYS_FDATASYNC:
			synced(fd)
		case syscall.SYS_PWRITE64:
			wrote(fd, int64(args[3]), int64(result))
		case syscall.SYS_WRITE, syscall.SYS_WRITEV, syscall.SYS_PWRITEV, syscall.SYS_FTRUNCATE, syscall.SYS_FALLOCATE:
			wrote(fd, -1, 0)
		case syscall.SYS_OPENAT:
			if flags := args[2]; flags&syscall.O_TRUNC != 0 {
				wrote(int(result), -1, 0)
			}
		}
	}
	return true
}
