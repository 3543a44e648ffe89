// Package scratch makes files and folders that are not to outlive the process that uses them.
//
//	folder, remove, err := scratch.Folder(dir, ".state-")
//	defer remove()
//
// A killed process leaves them behind, but not their locks, which end with it. So the next process that makes one in the same place removes
// them. Where the file system has no locks, files stay, and there are no such folders.
package scratch

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Folder makes a folder with a name that begins with prefix.
func Folder(in, prefix string) (path string, remove func() error, err error) {
	for err = Sweep(in, prefix); err == nil; {
		if path, err = os.MkdirTemp(in, prefix); err != nil {
			break
		}
		release, held := Hold(path)
		if held == nil {
			return path, func() error { return errors.Join(os.RemoveAll(path), release()) }, nil
		}
		if !lost(held) {
			return "", nil, errors.Join(held, os.Remove(path))
		}
	}
	return "", nil, err
}

// File makes a file of mode 0600 with a name that begins with prefix. It may be swept away once it is closed.
func File(in, prefix string) (f *os.File, err error) {
	for err = Sweep(in, prefix); err == nil; {
		if f, err = os.CreateTemp(in, prefix); err != nil || !lost(lock(f)) {
			return f, err
		}
		f.Close()
	}
	return nil, err
}

// Sweep removes what killed processes left.
func Sweep(in, prefix string) error {
	var err error
	entries, _ := os.ReadDir(in) // a missing or write-only directory has nothing to sweep
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		path := filepath.Join(in, e.Name())
		if release, held := Hold(path); held == nil {
			err = errors.Join(err, os.RemoveAll(path), release())
		}
	}
	return err
}

// Hold keeps a file or folder from being swept away until release, also one that another process made. An error is that another process holds it, or that it is gone.
func Hold(path string) (release func() error, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := lock(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f.Close, nil
}

// lock locks an open file that still has its name.
func lock(f *os.File) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return err
	}
	_, err := os.Lstat(f.Name()) // no name is drawn twice
	return err
}

// lost says whether another process was faster, which sweeps.
func lost(err error) bool {
	return errors.Is(err, syscall.EWOULDBLOCK) || errors.Is(err, fs.ErrNotExist)
}
