package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/region/layout"
)

// tempSubdir is the name of a temporary data directory. It is the only entry of a locked parent.
const tempSubdir = "cluster"

// lockGracePeriod is how long a new temporary directory may stay unlocked before it counts as abandoned.
const lockGracePeriod = 10 * time.Second

// NewTemp returns the path for a temporary data directory, in a new directory under root whose name starts with
// prefix. It first removes those that killed processes abandoned.
func NewTemp(root, prefix string) (dir string, remove func() error, err error) {
	for _, old := range ListTemp(root, prefix) {
		removeIfAbandoned(old)
	}

	parent, err := os.MkdirTemp(root, prefix)
	if err != nil {
		return "", nil, err
	}
	release, err := scratch.Lock(parent)
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(parent))
	}
	remove = func() error { return errors.Join(os.RemoveAll(parent), release()) }
	return filepath.Join(parent, tempSubdir), remove, nil
}

// ListTemp returns the paths that NewTemp may have returned for root and prefix.
func ListTemp(root, prefix string) (dirs []layout.Dir) {
	entries, _ := os.ReadDir(root) // a root need not exist
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), prefix) {
			dirs = append(dirs, layout.Dir(filepath.Join(root, entry.Name(), tempSubdir)))
		}
	}
	return dirs
}

// removeIfAbandoned removes a temporary data directory whose lock is free and whose supervisor is gone. The lock
// alone is no evidence, because some file systems hide it from other processes.
func removeIfAbandoned(dir layout.Dir) {
	parent := filepath.Dir(string(dir))
	if f, err := os.Stat(parent); err != nil || time.Since(f.ModTime()) < lockGracePeriod {
		return
	}
	entries, err := os.ReadDir(parent)
	if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != tempSubdir }) {
		return // another program's directory with a matching name
	}

	release, err := scratch.Lock(parent)
	if err != nil {
		return
	}
	if !process.Supervisor(dir).Alive() {
		_ = os.RemoveAll(parent) // may fail if another user owns the directory
	}
	_ = release()
}
