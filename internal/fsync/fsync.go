// Package fsync makes changes to the file system durable.
package fsync

import (
	"errors"
	"os"
	"path/filepath"
)

// Dir makes the entries of a directory durable. Until then, a power loss can undo the creation or renaming of a file
// in it, even of one that was synced itself.
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// MkdirAll is like [os.MkdirAll], but makes each directory that it creates durable.
func MkdirAll(path string, perm os.FileMode) error {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || parent == path {
		return os.MkdirAll(path, perm) // reports what is in the way, if anything
	}
	if err := MkdirAll(parent, perm); err != nil {
		return err
	}
	if err := os.MkdirAll(path, perm); err != nil { // unlike Mkdir, it accepts a concurrent creation
		return err
	}
	if err := Dir(parent); !errors.Is(err, os.ErrPermission) { // nobody can sync a directory that they may only write
		return err
	}
	return nil
}
