package operate_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// countLostDirs counts the node directories that were moved aside.
func countLostDirs(t *testing.T, c *bubbletest.Cluster) int {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(string(c.Dir), east, "*.lost-*"))
	must(t, err)
	return len(found)
}

// TestReplaceDamagedNode corrupts a node's Raft log, key ring and state in turn, under write load.
// Each time, Start must advise a replacement, and the new node must become a working voter.
func TestReplaceDamagedNode(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		blob := us.Seal(us.Make(false), "before the loss")
		w := testkit.Write(us.Trying(testkit.ElectionAttempts), 2)
		leader := c.Leader(east)
		victim := followers(leader)[0]
		dir := c.Dir.Node(victim)
		for i, files := range []string{filepath.Join(dir.Raft(), "raft.db"), dir.Keystore(), filepath.Join(dir.State(), "gen-*", "MANIFEST-*")} {
			w.More(5)
			must(t, c.Kill(ctx, victim))
			corrupt(t, files)
			wantError(t, c.Start(ctx, victim), nil, east+" keeps serving from its other nodes", " replace "+victim+"`")
			was, _ := c.File.Node(victim)
			got, err := c.Replace(ctx, victim, false)
			must(t, err)
			is, _ := c.File.Node(victim)
			if got.Name != victim {
				t.Errorf("replaced node = %q, want %q", got.Name, victim)
			}
			if got.OldID != was.ID {
				t.Errorf("reported old Raft ID = %q, want %q", got.OldID, was.ID)
			}
			if got.ID != is.ID {
				t.Errorf("reported new Raft ID = %q, want %q", got.ID, is.ID)
			}
			if is.ID == was.ID {
				t.Errorf("the replacement kept Raft ID %s, want a new one", is.ID)
			}
			if is.KMS != was.KMS {
				t.Errorf("the replacement's address = %q, want %q", is.KMS, was.KMS)
			}
			if n := countLostDirs(t, c); n != i+1 {
				t.Errorf("after replacing %s, %d directories are set aside, want %d", victim, n, i+1)
			}
			if nodes := members(t, c); nodes != "1 2 3" {
				t.Errorf("nodes = %q, want 1 2 3", nodes)
			}
		}
		mixed := keyring.Store{Root: dir.Ring().Root, Keystore: c.Dir.Node(leader).Keystore()}
		if _, err := mixed.Open(); err == nil {
			t.Error("the new node's root key opens another node's key store")
		}
		must(t, c.Kill(ctx, leader))
		w.More(5)
		c.At(victim).Trying(testkit.ElectionAttempts).Opens(blob, "before the loss")
		must(t, c.Start(ctx, leader))
		w.Check()
		c.Verify()
	})
}

// corrupt overwrites the first 12 KiB of each file that matches pattern.
func corrupt(t *testing.T, pattern string) {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) == 0 {
		t.Fatalf("no file to corrupt at %s: %v", pattern, err)
	}
	for _, path := range found {
		text, err := os.ReadFile(path)
		must(t, err)
		copy(text, bytes.Repeat([]byte{0xa5}, 3*4096))
		must(t, os.WriteFile(path, text, 0o600))
	}
}

func TestReplaceErrors(t *testing.T) {
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		replace := func(name string, force bool) error { return second(c.Replace(t.Context(), name, force)) }
		wantError(t, replace(east, false), operate.ErrUsage, east+"/1")
		wantError(t, replace(east+"/4", false), operate.ErrUsage, "there is no node", east+"/3")
		wantError(t, replace(east+"/2", false), nil, "is running", "--force")

		// With another node down, a replacement would lose the quorum.
		must(t, c.Kill(t.Context(), east+"/3"))
		before := raftMembers(t, c)
		wantError(t, replace(east+"/2", true), nil, "no majority")
		c.KMS(east).Make(false)
		if after := raftMembers(t, c); len(after) != 3 || members(t, c) != "1 2 3" || countLostDirs(t, c) != 0 {
			t.Errorf("a refused replacement changed something: %+v, then %+v", before, after)
		}
		must(t, c.Kill(t.Context(), east+"/1", east+"/2"))
		wantError(t, replace(east+"/2", false), nil, "no other node")
	})
	alone := clustertest.FreePort(t, 1, 1)
	one := prepare(t, operate.Options{Regions: []string{east}, Nodes: 1, Port: alone})
	wantError(t, second(one.Replace(t.Context(), east+"/1", true)), nil, "the only node of "+east)
	wantError(t, second(prepare(t, options(t)).Replace(t.Context(), east+"/1", true)), nil, "meridian up")
}

// TestReplaceIsRepeatable interrupts the forced replacement of a leader at several points, and
// checks that repeating it restores the node.
func TestReplaceIsRepeatable(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		name := c.Leader(east)
		place := c.Dir.Node(name)
		replace := func() membership.Replacement {
			t.Helper()
			got, err := c.Replace(t.Context(), name, false)
			must(t, err)
			if members(t, c) != "1 2 3" {
				t.Errorf("after %+v the nodes are %s", got, members(t, c))
			}
			return got
		}
		brokenOff := func(force bool) membership.Replacement {
			t.Helper()
			got, err := c.Replace(cancelAtNonvoter(t, c), name, force)
			wantError(t, err, operate.ErrUnknown, "not a voter yet", "meridian replace "+name)
			return got
		}
		first := brokenOff(true)
		if again := replace(); again.ID != first.ID || countLostDirs(t, c) != 1 {
			t.Errorf("the addition was not resumed: %+v, then %+v", first, again)
		}

		// Simulate a crash between installing the node directory and updating cluster.json.
		must(t, c.Kill(t.Context(), name))
		f, err := layout.ReadNode(place)
		must(t, err)
		f.ID = "11111111-1111-4111-8111-111111111111"
		must(t, layout.WriteNode(place, f))
		wantError(t, c.Start(t.Context(), name), nil, "belongs to")
		replace()

		// Simulate a crash after the old directory was moved away.
		must(t, c.Kill(t.Context(), name))
		must(t, os.Remove(string(place)))
		if got := replace(); got.Lost != "" {
			t.Errorf("put aside: %+v", got)
		}

		// Simulate a new non-voter that dies before its promotion.
		must(t, c.Kill(t.Context(), name))
		brokenOff(false)
		must(t, c.Kill(t.Context(), name))
		replace()
		c.At(name).Make(false)
		c.Verify()
	})
}
