package fileerr

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIgnoresModes(t *testing.T) {
	dir := t.TempDir()
	if IgnoresModes(dir) {
		t.Error("an ordinary directory: got true, want false")
	}
	if IgnoresModes(filepath.Join(dir, "missing")) {
		t.Error("a missing directory: got true, want false")
	}
	windowsDrive := func(path string, _ fs.FileMode) error { return os.Chmod(path, 0o777) }
	if !ignoresModes(dir, windowsDrive) {
		t.Error("a directory whose files all have mode 0777: got false, want true")
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the directory holds %v, want nothing", left)
	}
}

func TestAdviceWithoutModesIsAnotherDirectory(t *testing.T) {
	got := Advice(fmt.Errorf("%w: %w", fs.ErrPermission, ErrNoModes))
	if !strings.Contains(got, "--data") {
		t.Errorf("Remedy = %q, want advice to use --data", got)
	}
}
