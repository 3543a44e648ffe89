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
// The file is then left with a byte in it, from which the gateway learns of the interruption.
func Lock(dir layout.Dir) (unlock func(), err error) {
	f, err := os.OpenFile(lockPath(dir), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH) // blocks only during a call of probe
		if err == nil {
			_, _ = f.Write([]byte{'\n'}) // a full disk must not prevent the lock
			return func() {
				_ = f.Truncate(0)
				f.Close()
			}, nil
		}
		if !errors.Is(err, syscall.EINTR) {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
	}
}

// probe reports whether any process holds the [Lock] of dir and, once, whether a holder was killed.
// Calls must not overlap, because each would take the other for a holder.
func probe(dir layout.Dir) (locked, abandoned bool) {
	f, err := os.OpenFile(lockPath(dir), os.O_RDWR, 0)
	if err != nil {
		return false, false
	}
	defer f.Close()
	defer syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // a child that is being forked shares the descriptor
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return errors.Is(err, syscall.EWOULDBLOCK), false
	}
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false, false
	}
	return false, f.Truncate(0) == nil
}
