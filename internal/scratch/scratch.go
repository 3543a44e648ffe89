// Package scratch creates temporary files and directories that are cleaned up even after a crash.
//
//	dir, remove, err := scratch.Dir(parent, ".state-")
//	defer remove()
//
// Each one is protected by a file lock, which the kernel releases when the process dies. The next
// process to use the same parent and prefix deletes any unlocked leftovers. On a file system
// without locks, leftover files remain and directories cannot be created.
package scratch

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Dir creates and locks a temporary directory in parent whose name starts with prefix.
func Dir(parent, prefix string) (path string, remove func() error, err error) {
	for err = Sweep(parent, prefix); err == nil; {
		if path, err = os.MkdirTemp(parent, prefix); err != nil {
			break
		}
		release, holdErr := Lock(path)
		if holdErr == nil {
			return path, func() error { return errors.Join(os.RemoveAll(path), release()) }, nil
		}
		if !lostRace(holdErr) {
			return "", nil, errors.Join(holdErr, os.Remove(path))
		}
	}
	return "", nil, err
}

// File creates and locks a temporary file with mode 0600 whose name starts with prefix. Once it is
// closed, [Sweep] may delete it.
func File(parent, prefix string) (f *os.File, err error) {
	for err = Sweep(parent, prefix); err == nil; {
		f, err = os.CreateTemp(parent, prefix)
		if err != nil || !lostRace(lock(f)) {
			return f, err
		}
		f.Close()
	}
	return nil, err
}

// Sweep deletes the unlocked entries of parent whose names start with prefix.
func Sweep(parent, prefix string) error {
	var err error
	entries, _ := os.ReadDir(parent) // a missing or write-only directory has nothing to sweep
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		path := filepath.Join(parent, e.Name())
		if release, holdErr := Lock(path); holdErr == nil {
			err = errors.Join(err, os.RemoveAll(path), release())
		}
	}
	return err
}

// Lock locks a file or directory so that Sweep skips it until release is called. It fails if the
// path is already locked or no longer exists.
func Lock(path string) (release func() error, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f.Close, nil
}

// lock takes an exclusive flock on f without blocking, then checks that f has not been unlinked.
func lock(f *os.File) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return err
	}
	_, err := os.Lstat(f.Name()) // temporary names are never reused
	return err
}

// lostRace reports whether err means that a concurrent Sweep locked or deleted the path first.
func lostRace(err error) bool {
	return errors.Is(err, syscall.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist)
}
