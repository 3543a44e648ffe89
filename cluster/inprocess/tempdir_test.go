package inprocess

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/scratch"
)

// sweep must remove abandoned temporary directories and keep those that are locked, newly created
// or owned by another program.
func TestSweep(t *testing.T) {
	root := t.TempDir()
	old := time.Now().Add(-time.Hour)
	for name, holds := range map[string]string{
		prefix + "left": clusterSubdir, prefix + "used": clusterSubdir, prefix + "new": clusterSubdir, prefix + "clone": ".git", "meridian-clone": ".git", "meridian-chaos-1": clusterSubdir,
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
	release, err := scratch.Hold(filepath.Join(root, prefix+"used"))
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	sweep(root)
	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if want := []string{"meridian-chaos-1", "meridian-clone", prefix + "clone", prefix + "new", prefix + "used"}; !slices.Equal(names, want) {
		t.Errorf("directories after sweep = %q, want %q", names, want)
	}
}

func TestDetachedListsOnlyLiveBackgroundServers(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TMPDIR", t.TempDir())
	for _, tc := range []struct{ background, alive bool }{{true, true}, {true, false}, {false, true}} {
		path, err := os.MkdirTemp("", prefix)
		must(err)
		dir := layout.Dir(filepath.Join(path, clusterSubdir))
		must(os.MkdirAll(filepath.Dir(dir.SupervisorLog()), 0o700))
		if tc.background {
			must(os.WriteFile(dir.SupervisorLog(), nil, 0o600))
		}
		if tc.alive {
			must(process.Supervisor(dir).Share())
		}
		if got, want := slices.Contains(Detached(), string(dir)), tc.background && tc.alive; got != want {
			t.Errorf("%+v: listed %t, want %t", tc, got, want)
		}
	}
}
