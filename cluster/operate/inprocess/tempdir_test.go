package inprocess_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestDetachedListsOnlyLiveBackgroundServers(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TMPDIR", t.TempDir())
	for _, tc := range []struct{ background, alive bool }{{true, true}, {true, false}, {false, true}} {
		path, remove, err := datadir.NewTemp(os.TempDir(), "meridian-serve-")
		must(err)
		t.Cleanup(func() { must(remove()) })
		dir := layout.Dir(path)
		must(os.MkdirAll(filepath.Dir(dir.SupervisorLog()), 0o700))
		if tc.background {
			must(os.WriteFile(dir.SupervisorLog(), nil, 0o600))
		}
		if tc.alive {
			must(process.Supervisor(dir).Share())
		}
		if got, want := slices.Contains(inprocess.Detached(), string(dir)), tc.background && tc.alive; got != want {
			t.Errorf("%+v: listed %t, want %t", tc, got, want)
		}
	}
}
