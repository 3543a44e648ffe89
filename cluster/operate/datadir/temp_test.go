package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/region/layout"
)

// NewTemp must remove abandoned temporary directories and keep those that are locked, in use, newly created
// or owned by another program.
func TestNewTempRemovesOnlyAbandoned(t *testing.T) {
	const prefix = "meridian-serve-"
	root := t.TempDir()
	old := time.Now().Add(-time.Hour)
	for name, holds := range map[string]string{
		prefix + "hidden-lock": tempSubdir,
		prefix + "left":        tempSubdir,
		prefix + "used":        tempSubdir,
		prefix + "new":         tempSubdir,
		prefix + "clone":       ".git",
		"meridian-clone":       ".git",
		"meridian-chaos-1":     tempSubdir,
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Join(path, holds), 0o700); err != nil {
			t.Fatal(err)
		}
		if name != prefix+"new" {
			if err := os.Chtimes(path, old, old); err != nil {
				t.Fatal(err)
			}
		}
	}
	release, err := scratch.Lock(filepath.Join(root, prefix+"used"))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := process.Supervisor(layout.Dir(filepath.Join(root, prefix+"hidden-lock", tempSubdir))).Share(); err != nil {
		t.Fatal(err)
	}

	_, remove, err := NewTemp(root, prefix)
	if err != nil {
		t.Fatal(err)
	}
	if err := remove(); err != nil {
		t.Fatal(err)
	}

	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	want := []string{
		"meridian-chaos-1", "meridian-clone", prefix + "clone", prefix + "hidden-lock", prefix + "new", prefix + "used",
	}
	if !slices.Equal(names, want) {
		t.Errorf("directories after sweep = %q, want %q", names, want)
	}
}
