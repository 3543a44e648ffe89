//go:build unix

package layout

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// lockPollInterval is the delay between attempts to take the lock. A blocking flock would stall
// virtual time in tests.
const lockPollInterval = 5 * time.Millisecond

// Lock takes an exclusive file lock on the directory, blocking until it is available.
func (d Dir) Lock() (unlock func(), err error) {
	f, err := os.Open(string(d))
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		switch {
		case err == nil:
			return func() { f.Close() }, nil
		case !errors.Is(err, syscall.EWOULDBLOCK) && !errors.Is(err, syscall.EINTR):
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", d, err)
		}
		time.Sleep(lockPollInterval)
	}
}
