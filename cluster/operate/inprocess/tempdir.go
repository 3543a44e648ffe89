package inprocess

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// sharedMemory is Linux's standard tmpfs mount. Containers often limit it to 64 MiB, too little for
// a busy cluster, in which case os.TempDir is preferred.
const sharedMemory = "/dev/shm"

// minFreeBytes is the free space that a cluster of several Regions may need.
const minFreeBytes = 512 << 20

// prefix starts the name of every temporary data directory.
const prefix = "meridian-serve-"

// newTempDir creates a temporary data directory private to this process, on tmpfs if there is room.
func newTempDir() (dir string, remove func() error, err error) {
	for _, root := range roots() {
		dir, remove, err = datadir.NewTemp(root, prefix)
		if err == nil {
			return dir, remove, nil
		}
	}
	return "", nil, fmt.Errorf("cannot create a temporary data directory: %w; mount a tmpfs on %s, "+
		"or choose a directory with --data", err, os.TempDir())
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
func Detached() []string {
	return slices.DeleteFunc(TempDirs(), func(dir string) bool {
		return !datadir.Exists(layout.Dir(dir).SupervisorLog()) // a server in the foreground logs to its own output
	})
}

// TempDirs returns the temporary data directories of all of this user's in-memory servers.
func TempDirs() (dirs []string) {
	for _, root := range roots() {
		for _, dir := range datadir.ListTemp(root, prefix) {
			if process.Supervisor(dir).Alive() {
				dirs = append(dirs, string(dir))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(dirs))) // the roots may be the same directory
}
