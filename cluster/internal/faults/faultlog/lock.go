//go:build unix

package faultlog

import (
	"errors"
	"os"
	"syscall"
)

// lock takes an exclusive lock on f. Unlike layout.Dir.Lock it blocks, which cannot stall virtual
// time because the holder never waits for a timer.
func lock(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}
