package gate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/region/layout"
)

func lockPath(dir layout.Dir) string { return filepath.Join(string(dir), "seeding.lock") }

// Lock asks the gateway of the cluster in dir to close its gate until unlock is called, even if the
// gateway starts or restarts later. It is a shared file lock, so it also ends if the caller is killed.
func Lock(dir layout.Dir) (unlock func(), err error) {
	f, err := os.OpenFile(lockPath(dir), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH) // blocks only during a call of isLocked
		if err == nil {
			return func() { f.Close() }, nil
		}
		if !errors.Is(err, syscall.EINTR) {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
	}
}

// isLocked reports whether any process holds a lock on path that conflicts with the mode of flock. Calls with
// LOCK_EX must not overlap, because each would take the other for a holder.
func isLocked(path string, mode int) bool {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	defer syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // a child that is being forked shares the descriptor
	return errors.Is(syscall.Flock(int(f.Fd()), mode|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
