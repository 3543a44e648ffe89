//go:build unix

package httpserver

import (
	"math"
	"syscall"
)

// openFileLimit returns how many descriptors the process may have. Go has raised the soft limit to the hard one.
func openFileLimit() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
