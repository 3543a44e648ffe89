package operate_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestStagingLeftoversAreErased checks that the next membership command removes a staged node
// directory left by a killed command, and overwrites its key ring.
func TestStagingLeftoversAreErased(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		left := filepath.Join(string(c.Dir), east, ".new-node")
		from, to := c.Dir.Node(east+"/1").Ring(), layout.NodeDir(filepath.Join(left, "nodes", "1")).Ring()
		must(t, os.MkdirAll(filepath.Dir(to.Root), 0o700))
		var open []*os.File
		for from, to := range map[string]string{from.Root: to.Root, from.Keystore: to.Keystore} {
			text, err := os.ReadFile(from)
			must(t, err)
			must(t, os.WriteFile(to, text, 0o600))
			f, err := os.Open(to)
			must(t, err)
			defer f.Close()
			open = append(open, f)
		}
		must(t, c.RollingRestart(t.Context(), east))
		if _, err := os.Stat(left); !os.IsNotExist(err) {
			t.Errorf("the folder is still there: %v", err)
		}
		for _, f := range open {
			text := make([]byte, 1<<16)
			if n, _ := f.Read(text); n == 0 || len(bytes.Trim(text[:n], "\x00")) > 0 {
				t.Errorf("%s can still be read: %q", f.Name(), text[:n])
			}
		}
	})
}

// TestInterruptedRegionAddition checks that adding a Region moves aside, rather than deletes, a
// directory left by a killed attempt.
func TestInterruptedRegionAddition(t *testing.T) {
	dir := t.TempDir()
	more := func(regions ...string) {
		t.Helper()
		must(t, second(operate.Prepare(dir, operate.Options{Regions: regions, Nodes: 1, AnyPort: true}, program(t), t.Logf)))
	}
	more(east)
	must(t, os.Mkdir(filepath.Join(dir, west), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, west, "a file"), nil, 0o600))
	more(east, west)
	if found, err := filepath.Glob(filepath.Join(dir, west+".lost-*", "a file")); err != nil || len(found) != 1 {
		t.Errorf("leftover files moved aside: %q, %v", found, err)
	}
}

// TestCopiesFromRemoteNode copies the key ring and state of a remote node, and checks that stale
// state copies are cleaned up.
func TestCopiesFromRemoteNode(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		for i := range c.File.Regions[0].Nodes {
			c.File.Regions[0].Nodes[i].Remote = true
		}
		to := t.TempDir()
		must(t, c.BackupRing(east, to))
		ring, err := layout.NodeDir(to).Ring().Open()
		if err != nil || ring.Region() != east {
			t.Errorf("the ring opens as %v, %v", ring, err)
		}

		copies := func() []string {
			found, err := filepath.Glob(filepath.Join(string(c.Dir), east, ".state-*", "*"))
			must(t, err)
			return found
		}
		left := filepath.Join(string(c.Dir), east, ".state-1", "state")
		must(t, os.MkdirAll(left, 0o700))
		remove, err := c.Client().Copy(t.Context(), east+"/1")
		must(t, err)
		if got := copies(); len(got) == 0 || slices.Contains(got, left) {
			t.Errorf("beside the new copy there is %q", got)
		}
		must(t, remove())
		if got := copies(); len(got) > 0 {
			t.Errorf("afterwards there is %q", got)
		}
	})
}
