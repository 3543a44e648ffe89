package fsync

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"
)

// The simulator's power losses test the effect.
func TestDirReportsErrors(t *testing.T) {
	dir := t.TempDir()
	if err := Dir(dir); err != nil {
		t.Error(err)
	}
	if err := Dir(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for a missing directory, want ErrNotExist", err)
	}
}
