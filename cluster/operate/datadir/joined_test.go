package datadir

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestFinishMoveAside(t *testing.T) {
	marker := strings.NewReplacer("JOINED", layout.Dir("").JoinedCert())
	for name, tc := range map[string]struct{ before, after string }{ // after is empty if nothing moves
		"interrupted": {
			".lost-1/JOINED .lost-1/cluster.json .lost-2/JOINED .lost-3/notes .meridian-new-1/undo.log cluster.json r/1/node.json",
			".lost-1/JOINED .lost-1/cluster.json .lost-2/JOINED .lost-3/notes .meridian-new-1/undo.log " +
				".lost-2/cluster.json .lost-2/r/1/node.json",
		},
		"interrupted after cluster.json": {
			".lost-1/JOINED .lost-1/cluster.json r/1/node.json",
			".lost-1/JOINED .lost-1/cluster.json .lost-1/r/1/node.json",
		},
		"on a volume": {
			".gitkeep .lost-1/JOINED cluster.json lost+found/#12",
			".gitkeep .lost-1/JOINED .lost-1/cluster.json lost+found/#12",
		},
		"joined again":            {before: ".lost-1/JOINED JOINED cluster.json r/1/node.json"},
		"never joined":            {before: "cluster.json r/1/node.json"},
		"now has its own cluster": {before: ".lost-1/JOINED .lost-1/cluster.json cluster.json r/1/node.json"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir()) // a move without a destination would land here
			d := layout.Dir(t.TempDir())
			writeFiles(t, d, marker.Replace(tc.before))
			must(t, FinishMoveAside(d))
			if tc.after == "" {
				tc.after = tc.before
			}
			wantFiles(t, d, marker.Replace(tc.after))
		})
	}
}

func TestDirectoryWithoutJoinedNode(t *testing.T) {
	parent := layout.Dir(t.TempDir())
	missing := layout.Dir(filepath.Join(string(parent), "missing"))
	must(t, FinishMoveAside(missing))
	if name, err := JoinedNode(missing); name != "" || err != nil {
		t.Errorf("got %q, %v; want no node and no error", name, err)
	}

	writeFiles(t, parent, layout.Dir("").JoinedCert()+" r/1/node.json r/2/node.json")
	if _, err := JoinedNode(parent); err == nil || !strings.Contains(err.Error(), "holds 2 nodes instead of one") {
		t.Errorf("with two nodes: %v", err)
	}
	if FinishMoveAside(layout.Dir(parent.JoinedCert())) == nil {
		t.Error("a file was accepted as the data directory")
	}
}
