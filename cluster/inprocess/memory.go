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

	"github.com/meridian-kms/meridian/region/scratch"
)

// memory is a folder for this process alone, with its files in memory if there is room.
type memory struct {
	path    string
	release func() error // of its lock, which this process has for as long as it lives: a folder without one was left behind
}

// sharedMemory is where Linux keeps files in memory. Containers often have 64 MiB of it, which a busy cluster fills: then the files
// are among the temporary ones.
const sharedMemory = "/dev/shm"

// enough is the room that a cluster of several Regions may need, in bytes.
const enough = 512 << 20

// prefix begins the name of every such folder.
const prefix = "meridian-serve-"

// inside is all that such a folder holds.
const inside = "cluster"

// inMemory makes such a folder, and removes those that killed processes left.
func inMemory() (*memory, error) {
	path, err := "", error(nil)
	for _, root := range roots() {
		sweep(root)
		if path, err = os.MkdirTemp(root, prefix); err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("no place for what is not to stay: %w; mount a tmpfs on %s, or name a folder with --data", err, os.TempDir())
	}
	m := &memory{path: path}
	if m.release, err = scratch.Hold(path); err != nil {
		return nil, err
	}
	return m, nil
}

// roots are the folders to try, one after the other.
func roots() []string {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(sharedMemory, &fs); err == nil && fs.Bavail*uint64(fs.Bsize) >= enough {
		return []string{sharedMemory, os.TempDir()}
	}
	return []string{os.TempDir(), sharedMemory}
}

// cluster is where the cluster's folder belongs.
func (m *memory) cluster() string { return filepath.Join(m.path, inside) }

func (m *memory) remove() error {
	return errors.Join(os.RemoveAll(m.path), m.release())
}

// young is how long a folder may be there without a lock: it is being made.
const young = 10 * time.Second

func sweep(root string) {
	left, _ := os.ReadDir(root) // best effort
	for _, entry := range left {
		if !strings.HasPrefix(entry.Name(), prefix) {
			continue
		}
		path := filepath.Join(root, entry.Name())
		if f, err := os.Stat(path); err != nil || time.Since(f.ModTime()) < young {
			continue
		}
		entries, err := os.ReadDir(path)
		if err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != inside }) {
			continue // a folder of another program that has such a name
		}
		if release, err := scratch.Hold(path); err == nil {
			_ = os.RemoveAll(path) // it may be another user's
			_ = release()
		}
	}
}
