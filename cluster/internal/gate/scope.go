package gate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// scopeLockPoll is the interval at which a second seeder checks whether the first has finished.
const scopeLockPoll = 50 * time.Millisecond

func scopeLockPath(dir layout.Dir) string { return filepath.Join(string(dir), "seeding-scope.lock") }

func scopePath(dir layout.Dir) string { return filepath.Join(string(dir), "seeding-scope.json") }

// A ScopeLock asks the gateway to hold only the requests that a scope covers. Like [Lock], it ends if its
// holder is killed.
type ScopeLock struct {
	dir  layout.Dir
	file *os.File
}

// LockScope waits until no other process holds the ScopeLock of dir, and takes it.
func LockScope(ctx context.Context, dir layout.Dir) (*ScopeLock, error) {
	f, err := os.OpenFile(scopeLockPath(dir), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return &ScopeLock{dir: dir, file: f}, nil
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
		}
		select {
		case <-time.After(scopeLockPoll):
		case <-ctx.Done():
			f.Close()
			return nil, fmt.Errorf("another command is still applying a seed file: %w", ctx.Err())
		}
	}
}

// Set replaces the scope. The gateway reads it at its next [Gate.Follow].
func (l *ScopeLock) Set(scope *adminapi.HoldScope) error {
	text, err := json.Marshal(scope)
	if err != nil {
		return err
	}
	return layout.WriteText(scopePath(l.dir), text, 0o600)
}

// Unlock lets all requests in.
func (l *ScopeLock) Unlock() {
	_ = os.Remove(scopePath(l.dir))                      // without the lock, the file has no effect
	_ = syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN) // a child that is being forked shares the descriptor
	l.file.Close()
}

// IsScopeLocked reports whether a seed file is being applied to the running cluster in dir.
func IsScopeLocked(dir layout.Dir) bool { return isLocked(scopeLockPath(dir), syscall.LOCK_SH) }

// readScope returns the encoded scope of the [ScopeLock] of dir, or nil if there is none.
func readScope(dir layout.Dir) []byte {
	if !IsScopeLocked(dir) {
		return nil
	}
	text, _ := os.ReadFile(scopePath(dir)) // absent until the holder's first Set
	return text
}
