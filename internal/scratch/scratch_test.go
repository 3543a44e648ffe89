package scratch_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/internal/scratch"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}

// TestSweep checks that only unlocked entries with a matching prefix are deleted.
func TestSweep(t *testing.T) {
	parent := t.TempDir()
	left, held, other := filepath.Join(parent, ".x-left"), filepath.Join(parent, ".x-held"), filepath.Join(parent, ".y-left")
	for _, path := range []string{left, held, other} {
		ok(t, os.MkdirAll(filepath.Join(path, "full"), 0o700))
	}
	release, err := scratch.Lock(held)
	ok(t, err)
	dir, remove, err := scratch.Dir(parent, ".x-")
	ok(t, err)
	for path, want := range map[string]bool{left: false, held: true, other: true, dir: true} {
		if _, err := os.Stat(path); (err == nil) != want {
			t.Errorf("%s: %v, want it there: %t", path, err, want)
		}
	}
	ok(t, remove())
	ok(t, release())
	f, err := scratch.File(parent, ".x-")
	ok(t, err)
	ok(t, f.Close())
	ok(t, scratch.Sweep(parent, ".x-"))
	if all, err := os.ReadDir(parent); err != nil || len(all) != 1 {
		t.Errorf("%v is left, %v", all, err)
	}
}

// TestConcurrentSweeps checks that a sweep never deletes an entry that another goroutine just
// created.
func TestConcurrentSweeps(t *testing.T) {
	parent := t.TempDir()
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 50 {
				dir, remove, err := scratch.Dir(parent, ".x-")
				ok(t, err)
				f, err := scratch.File(parent, ".x-")
				if err != nil {
					t.Error(err)
					return
				}
				ok(t, os.WriteFile(filepath.Join(dir, "in it"), nil, 0o600))
				ok(t, os.Remove(f.Name()))
				ok(t, f.Close())
				ok(t, remove())
			}
		})
	}
	all.Wait()
}
