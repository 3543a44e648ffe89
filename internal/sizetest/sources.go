package sizetest

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// TrackSources makes Go's test cache rerun the calling package's tests after any change to the project's
// code or test data. The cache sees only the files that the test process itself opens, so a test must
// call this if a child process, such as the go command or a shell, reads them. It leaves out the manual:
// a test opens the pages that it needs, and so is rerun only when one of those changes.
func TrackSources(t testing.TB) {
	t.Helper()
	if err := visitSourcesOnce(); err != nil {
		t.Fatalf("list the project's files for the test cache: %v", err)
	}
}

var visitSourcesOnce = sync.OnceValue(visitSources)

// visitSources lists every source directory. The cache then records the size and modification time of
// each entry. The repository's root is not listed, because .git and bin change all the time.
func visitSources() error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	for _, name := range []string{
		"cluster", "cmd", "eventlog", "internal", "keyengine", "region", "replication", "scripts",
		"Makefile", "go.mod", "go.sum", "package.json",
	} {
		err := filepath.WalkDir(filepath.Join(root, name), func(_ string, _ fs.DirEntry, err error) error {
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// moduleRoot returns the closest directory with a go.mod, from the working directory upwards.
func moduleRoot() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		_, err := os.Stat(filepath.Join(dir, "go.mod"))
		if err == nil || dir == filepath.Dir(dir) {
			return dir, err
		}
		dir = filepath.Dir(dir)
	}
}
