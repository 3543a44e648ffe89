package chaos

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos/leak"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestReplacedNodeKeepsOnlyEvidence(t *testing.T) {
	dir, canary := layout.NodeDir(t.TempDir()), leak.New()
	clean, leaky := filepath.Join(dir.State(), "1.sst"), filepath.Join(dir.Raft(), "raft.db")
	files := map[string][]byte{clean: nil, leaky: canary.Secret(), dir.Log(): nil}
	for path, data := range files {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := deleteStores(dir, canary); err != nil {
		t.Fatal(err)
	}
	for path := range files {
		_, err := os.Stat(path)
		if kept, want := err == nil, path != clean; kept != want {
			t.Errorf("%s: kept = %v, want %v", path, kept, want)
		}
	}
}
