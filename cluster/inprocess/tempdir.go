package inprocess

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/scratch"
)

// tempDir is a temporary data directory private to this process, on tmpfs if there is room.
type tempDir struct {
	path    string
	release func() error // releases the directory lock; an unlocked directory counts as abandoned
}

// sharedMemory is Linux's standard tmpfs mount. Containers often limit it to 64 MiB, too little for
// a busy cluster, in which case os.TempDir is preferred.
const sharedMemory = "/dev/shm"

// minFreeBytes is the free space that a cluster of several Regions may need.
const minFreeBytes = 512 << 20

// prefix starts the name of every temporary data directory.
const prefix = "meridian-serve-"

// clusterSubdir is the only entry in a temporary data directory.
const clusterSubdir = "cluster"

// newTempDir creates and locks a temporary data directory, after removing any that killed processes
// abandoned.
func newTempDir() (*tempDir, error) {
	path, err := "", error(nil)
	for _, root := range roots() {
		sweep(root)
		if path, err = os.MkdirTemp(root, prefix); err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create a temporary data directory: %w; mount a tmpfs on %s, "+
			"or choose a directory with --data", err, os.TempDir())
	}
	m := &tempDir{path: path}
	if m.release, err = scratch.Hold(path); err != nil {
		return nil, err
	}
	return m, nil
}

// roots returns the candidate parents of the temporary directory, in order of preference.
func roots() []string {
	if strings.HasPrefix(os.TempDir(), sharedMemory+"/") { // TMPDIR is in memory already
		return []string{os.TempDir(), sharedMemory}
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(sharedMemory, &fs); err == nil && fs.Bavail*uint64(fs.Bsize) >= minFreeBytes {
		return []string{sharedMemory, os.TempDir()}
	}
	return []string{os.TempDir(), sharedMemory}
}

// Detached returns the temporary data directories of this user's in-memory servers that run in the background.
func Detached() (dirs []string) {
	for _, root := range roots() {
		entries, _ := os.ReadDir(root) // a root need not exist
		for _, entry := range entries {
			if !strings.HasPrefix(entry.Name(), prefix) {
				continue
			}
			dir := layout.Dir(filepath.Join(root, entry.Name(), clusterSubdir))
			_, err := os.Stat(dir.SupervisorLog()) // a server in the foreground logs to its own output
			if err == nil && process.Supervisor(dir).Alive() {
				dirs = append(dirs, string(dir))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(dirs))) // the roots may be the same directory
}

// cluster returns the path of the cluster's data directory.
func (m *tempDir) cluster() string { return filepath.Join(m.path, clusterSubdir) }

func (m *tempDir) remove() error {
	return errors.Join(os.RemoveAll(m.path), m.release())
}

// lockGracePeriod is how long a new temporary directory may stay unlocked before sweep considers it
// abandoned.
const lockGracePeriod = 10 * time.Second

// sweep removes the temporary data directories under root that no live process has locked.
func sweep(root string) {
	candidates, _ := os.ReadDir(root) // cleanup is best effort
	for _, entry := range candidates {
		if !strings.HasPrefix(entry.Name(), prefix) {
			continue
		}
		path := filepath.Join(root, entry.Name())
		if f, err := os.Stat(path); err != nil || time.Since(f.ModTime()) < lockGracePeriod {
			continue
		}
		entries, err := os.ReadDir(path)
		if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != clusterSubdir }) {
			continue // another program's directory with a matching name
		}
		if release, err := scratch.Hold(path); err == nil {
			_ = os.RemoveAll(path) // may fail if another user owns the directory
			_ = release()
		}
	}
}
