package node_test

import (
	"bytes"
	"context"
	"encoding/hex"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// TestCrashDuringKeyRingSave kills a node after it writes a new root key but before the rename. The
// next start must erase the temporary file, which could decrypt keys that are deleted later.
func TestCrashDuringKeyRingSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		client := c.Client("us-east-1/1")
		created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Origin: types.OriginTypeExternal})
		if err != nil {
			t.Fatal(err)
		}
		key := created.KeyMetadata.KeyId
		if err := importMaterial(t, client, kms.ImportKeyMaterialInput{KeyId: key}, bytes.Repeat([]byte("imported"), 4)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // wait until all key rings are saved
		saves := c.Trap(victim, "save root.key")
		if _, err := client.DeleteImportedKeyMaterial(t.Context(), &kms.DeleteImportedKeyMaterialInput{KeyId: key}); err != nil {
			t.Fatal(err)
		}
		<-saves
		c.Kill(victim)
		left := func() []string {
			t.Helper()
			parts, err := filepath.Glob(filepath.Join(string(c.Dir.Node(victim)), "*.tmp-*"))
			if err != nil {
				t.Fatal(err)
			}
			return parts
		}
		if len(left()) == 0 {
			t.Fatal("the crash left no temporary file, so the test is ineffective")
		}
		c.Start(victim)
		if parts := left(); len(parts) > 0 {
			t.Errorf("temporary files remain after restart: %q", parts)
		}
		c.Ready()
	})
}

// TestCopyRing checks that the admin API exports the key ring under a new root key.
func TestCopyRing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		admin, err := c.Connect("us-east-1/1")
		if err != nil {
			t.Fatal(err)
		}
		files, err := admin.Ring(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		remote := t.TempDir()
		if err := layout.Dir(remote).Install(files); err != nil {
			t.Fatal(err)
		}
		ring, err := layout.NodeDir(remote).Ring().Open()
		if err != nil || ring.Region() != "us-east-1" {
			t.Errorf("opening the copied ring returned %v, %v", ring, err)
		}
		own, err := os.ReadFile(c.Dir.Node("us-east-1/1").Ring().Root)
		if err != nil || bytes.Equal(own, files["root.key"]) {
			t.Errorf("the copy reuses the node's root key, or reading it failed: %v", err)
		}
	})
}

// createKeys creates the given number of keys at ten per second.
func createKeys(t *testing.T, client *kms.Client, keys int) {
	t.Helper()
	for range keys {
		if _, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// frequentSnapshots makes nodes compact their Raft logs often, so that a node that was down needs a
// snapshot from the leader.
func frequentSnapshots(c *node.Config) {
	c.Snapshots = raftlog.Snapshots{Threshold: 5, Trailing: 4, Interval: time.Second}
}

// TestCrashAfterSnapshotInstall kills a node after it installs the leader's snapshot but before it
// discards its old log. A new leader then sends the entries after the snapshot. In this regression,
// the node restarted once and failed on every later start.
func TestCrashAfterSnapshotInstall(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.NewWith(t, frequentSnapshots, 3, "us-east-1")
		c.Ready()
		client := c.Client("us-east-1/1")
		createKeys(t, client, 5)
		c.Kill(victim)
		createKeys(t, client, 50)
		restored := c.Trap(victim, "restored")
		c.Start(victim)
		<-restored
		c.Kill(victim)
		leader := c.Leader("us-east-1")
		c.Stop(leader)
		c.Start(leader)
		for range 3 {
			c.Start(victim)
			c.Ready()
			createKeys(t, client, 3)
			c.Stop(victim)
		}
	})
}

// TestCatchUpOverSlowLink checks that a node that missed 400 records of 8 KB catches up over a 100
// KB/s link while writes continue.
func TestCatchUpOverSlowLink(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		client := c.Client("us-east-1/1")
		created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			t.Fatal(err)
		}
		change := func(i int) {
			random := make([]byte, 4000) // incompressible
			_, _ = mathrand.NewChaCha8([32]byte{byte(i)}).Read(random)
			text := hex.EncodeToString(random)
			if _, err := client.UpdateKeyDescription(t.Context(), &kms.UpdateKeyDescriptionInput{KeyId: created.KeyMetadata.KeyId, Description: &text}); err != nil {
				t.Fatal(err)
			}
		}
		c.Kill(victim)
		for i := range 400 {
			change(i)
		}
		c.Start(victim)
		c.LimitBandwidth(victim, 100_000)
		start := time.Now()
		for i := 0; c.Nodes[victim].Status().Seq+1 < c.Nodes["us-east-1/1"].Status().Seq; i++ {
			change(i)
			if time.Sleep(250 * time.Millisecond); time.Since(start) > 10*time.Minute {
				t.Fatalf("after ten minutes the node is at record %d of %d", c.Nodes[victim].Status().Seq, c.Nodes["us-east-1/1"].Status().Seq)
			}
		}
		t.Logf("it has caught up after %v", time.Since(start))
	})
}

// timeUntilWritable retries CreateKey until it succeeds, for up to ten minutes, and returns the
// elapsed time.
func timeUntilWritable(t *testing.T, client *kms.Client) time.Duration {
	t.Helper()
	start := time.Now()
	for time.Since(start) < 10*time.Minute {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		_, err := client.CreateKey(ctx, &kms.CreateKeyInput{})
		cancel()
		if err == nil {
			break
		}
		time.Sleep(time.Second)
	}
	t.Logf("a key was made after %v", time.Since(start))
	return time.Since(start)
}

// TestSnapshotToSlowDisk checks that writes resume when the quorum depends on a node that must
// install a snapshot on a disk with 150 ms delays before and after each write.
func TestSnapshotToSlowDisk(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const slow = "us-east-1/3"
		c := nodetest.NewWith(t, frequentSnapshots, 3, "us-east-1")
		c.Ready()
		c.Kill(slow)
		createKeys(t, c.Client("us-east-1/1"), 200)
		leader, other := c.Leader("us-east-1"), "us-east-1/1"
		if leader == other {
			other = "us-east-1/2"
		}
		c.SetDisk(slow, func(string) time.Duration { return 150 * time.Millisecond })
		c.Start(slow)
		c.Kill(other)
		if after := timeUntilWritable(t, c.Client(leader)); after > time.Minute {
			t.Errorf("the Region did not write for %v", after)
		}
	})
}

// TestLeaderStopsWhileSendingSnapshot checks that shutdown does not wait for a follower that is
// stuck writing a snapshot.
func TestLeaderStopsWhileSendingSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = "us-east-1/3"
		c := nodetest.NewWith(t, frequentSnapshots, 3, "us-east-1")
		c.Ready()
		c.Kill(slow)
		createKeys(t, c.Client("us-east-1/1"), 50)
		writes := c.Trap(slow, "write snapshot")
		c.Start(slow)
		<-writes
		start := time.Now()
		c.Stop(c.Leader("us-east-1"))
		if after := time.Since(start); after > 10*time.Second {
			t.Errorf("shutdown took %v", after)
		}
	})
}

// TestStalledLeaderIsReplaced checks that a Region serves again within seconds when its leader's disk
// stalls, and that the old leader recovers with its disk.
func TestStalledLeaderIsReplaced(t *testing.T) {
	for stalled, limit := range map[string]time.Duration{"write entries": 6 * time.Second, "apply": 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.New(t, 3, "us-east-1")
			c.Ready()
			leader, other := c.Leader("us-east-1"), "us-east-1/1"
			if leader == other {
				other = "us-east-1/2"
			}
			c.SetDisk(leader, func(op string) time.Duration {
				if op == stalled {
					return time.Hour
				}
				return 0
			})
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, _ = c.Client(other).CreateKey(ctx, &kms.CreateKeyInput{}) // begins the stall
			<-ctx.Done()
			if after := timeUntilWritable(t, c.Client(other)); after > time.Second {
				t.Errorf("%s: the Region did not write for %v", stalled, limit+after)
			}
			c.SetDisk(leader, nil)
			c.Ready()
			if after := timeUntilWritable(t, c.Client(leader)); after > time.Second {
				t.Errorf("%s: the old leader did not write for %v after its disk recovered", stalled, after)
			}
		})
	}
}

// TestHungDisk checks that a leader whose disk hangs without an error exits.
func TestHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		var failed atomic.Value
		c.Failed = func(name string, err error) { failed.Store(name); t.Log(err) }
		c.Ready()
		leader := c.Leader("us-east-1")
		c.SetDisk(leader, func(string) time.Duration { return time.Hour })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _ = c.Client(leader).CreateKey(ctx, &kms.CreateKeyInput{}) // begins the stall
		// Here a node outlives its fatal error, and Raft would panic if it had to store a successor's term.
		c.Faults(fault.Rule{Kind: fault.Partition, A: leader, B: "us-east-1"})
		time.Sleep(30 * time.Second)
		if failed.Load() != leader {
			t.Errorf("%v has failed, not %s", failed.Load(), leader)
		}
		c.SetDisk(leader, nil)
		c.Kill(leader)
		c.Start(leader)
		c.Faults()
		c.Ready()
	})
}
