package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// lockGrace is how long CheckUnlocked waits for a process that is exiting, or a command that reads
// the state of a stopped node.
const lockGrace = time.Second

// CheckUnlocked returns an error if another process has the state store of a node in d open. Unlike
// pid files, this finds a cluster in another container that mounts the same directory.
//
// No node of d may run in this process: closing any descriptor of a file releases the process's
// POSIX locks on it.
func CheckUnlocked(d layout.Dir) error {
	locks, _ := fs.Glob(os.DirFS(string(d)), "*/*/state/*/LOCK") // fails only on a malformed pattern
	inUse := func(lock string) bool { return locked(filepath.Join(string(d), lock)) }
	if process.Poll(lockGrace, func() bool { return !slices.ContainsFunc(locks, inUse) }) {
		return nil
	}
	return fmt.Errorf("another process uses %s, perhaps in another container; nothing was changed. "+
		"Stop it, or choose another directory with --data", d)
}

// locked reports whether another process holds a POSIX lock on the file, as Pebble does.
func locked(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	lock := syscall.Flock_t{Type: syscall.F_WRLCK}
	err = syscall.FcntlFlock(f.Fd(), syscall.F_GETLK, &lock)
	return err == nil && lock.Type != syscall.F_UNLCK
}
