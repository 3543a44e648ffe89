package datadir

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestWriteNodeEncryptsRootKey(t *testing.T) {
	ring, err := keyring.New("cluster", "us-east-1", rand.Reader)
	must(t, err)
	provided, err := keyring.NewLock("a key provider", make([]byte, 32))
	must(t, err)
	none, err := RootLock(&layout.Cluster{})
	must(t, err)
	for _, lock := range []*keyring.Lock{none, provided} {
		d := layout.NodeDir(t.TempDir())
		must(t, WriteNode(d, ring, lock, layout.NodeFile{Format: layout.Format}))
		if _, err := OpenRing(d); (err == nil) != (lock == nil) {
			t.Errorf("opening the ring with lock %v, without its provider: %v", lock, err)
		}
	}
}

// A descriptor that is still open shows what an unlinked file leaves on the disk.
func TestEraseOverwritesKeyRings(t *testing.T) {
	d := layout.Dir(t.TempDir())
	writeFiles(t, d, "cluster.json r/1/root.key r/1/keystore")
	root, err := os.Open(d.Node("r/1").Ring().Root)
	must(t, err)
	defer root.Close()
	for range 2 { // the second time, the directory is missing
		must(t, Erase(string(d)))
	}
	var left [4]byte
	_, _ = root.Read(left[:]) // an empty file leaves zeros too
	if left != [4]byte{} || Exists(string(d)) {
		t.Errorf("the root key begins with %q, directory kept: %t", left, Exists(string(d)))
	}
}

func TestMoveAsideKeepsAuditLog(t *testing.T) {
	d, at := layout.Dir(t.TempDir()), time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	const stamp = "20260102T030405.000Z"
	writeFiles(t, d, "r/1/node.json r/2/node.json "+filepath.Join(layout.NodeDir("r/1").Audit(), "log"))
	for node, want := range map[string]string{
		"r/1": string(d.Node("r/1")) + ".lost-" + stamp,
		"r/2": string(d.Node("r/2")) + ".lost-" + stamp,
		"r/3": "",
	} {
		if got, err := MoveAside(string(d.Node(node)), LostSuffix, at); got != want || err != nil {
			t.Errorf("moved %s to %q, %v; want %q", node, got, err, want)
		}
	}
	wantFiles(t, d, "r/1.lost-"+stamp+"/node.json r/2.lost-"+stamp+"/node.json r/audit/1-"+stamp+"/log")
}

func TestAsidePathIsUniqueAndOrdered(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 500, time.UTC)
	for _, c := range []struct{ name, existing, want string }{
		{"earlier move", "1.lost-20260102T030404.999Z", "20260102T030405.000Z"},
		{"same millisecond", "1.lost-20260102T030405.000Z", "20260102T030405.001Z"},
		{"clock set back", "1.lost-20260102T030405.000Z 1.lost-20300101T000000.999Z", "20300101T000001.000Z"},
		{"other names", "11.lost-20300101T000000.000Z 20300101T000000.000Z 1.lost-notes", "20260102T030405.000Z"},
	} {
		dir := t.TempDir()
		writeFiles(t, layout.Dir(dir), c.existing)
		prefix := filepath.Join(dir, "1"+LostSuffix)
		got, err := AsidePath(prefix, at)
		must(t, err)
		if want := prefix + c.want; got != want {
			t.Errorf("%s: AsidePath = %s, want %s", c.name, got, want)
		}
	}
}

func TestMoveAsideTwiceInOneMillisecond(t *testing.T) {
	d, at := layout.Dir(t.TempDir()), time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for range 2 {
		writeFiles(t, d, "r/1/node.json "+filepath.Join(layout.NodeDir("r/1").Audit(), "log"))
		_, err := MoveAside(string(d.Node("r/1")), LostSuffix, at)
		must(t, err)
	}
	wantFiles(t, d, "r/1.lost-20260102T030405.000Z/node.json r/1.lost-20260102T030405.001Z/node.json "+
		"r/audit/1-20260102T030405.000Z/log r/audit/1-20260102T030405.001Z/log")
}
