//go:build !linux

package seeded

// ObserveDisk returns false, because the patch reports system calls only on Linux.
func ObserveDisk(wrote func(fd int, offset, length int64), synced func(fd int)) bool { return false }
