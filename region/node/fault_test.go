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
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestKilledWhileItDestroysAKey: a node dies when its new root key is on the disk and has not got its name yet. It would open keys that are
// deleted later, so the next start erases it.
func TestKilledWhileItDestroysAKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		c.Leveled()
		client := c.Client("us-east-1/1")
		made, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Origin: types.OriginTypeExternal})
		if err != nil {
			t.Fatal(err)
		}
		key := made.KeyMetadata.KeyId
		if err := bring(t, client, kms.ImportKeyMaterialInput{KeyId: key}, bytes.Repeat([]byte("imported"), 4)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // all rings are saved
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
			t.Fatal("it left nothing: this test shows nothing")
		}
		c.Start(victim)
		if parts := left(); len(parts) > 0 {
			t.Errorf("after the next start there is %q", parts)
		}
		c.Ready()
	})
}

// TestCopyOfTheRing: an operator gets the key ring of a node for another machine, under a root key of its own.
func TestCopyOfTheRing(t *testing.T) {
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
		there := t.TempDir()
		if err := layout.Dir(there).Take(files); err != nil {
			t.Fatal(err)
		}
		ring, err := layout.NodeDir(there).Ring().Open()
		if err != nil || ring.Region() != "us-east-1" {
			t.Errorf("it opens as %v, %v", ring, err)
		}
		own, err := os.ReadFile(c.Dir.Node("us-east-1/1").Ring().Root)
		if err != nil || bytes.Equal(own, files["root.key"]) {
			t.Errorf("it has the node's own root key, %v", err)
		}
	})
}

// write makes so many keys, ten a second.
func write(t *testing.T, client *kms.Client, keys int) {
	t.Helper()
	for range keys {
		if _, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// often has nodes make many snapshots, so that one that was away gets one of its leader.
func often(c *node.Config) {
	c.Snapshots = raftlog.Snapshots{Threshold: 5, Trailing: 4, Interval: time.Second}
}

// TestKilledBetweenSnapshotAndOldLog: a node dies when it has its leader's snapshot, and its old log still. Another leader, whose log is no
// longer than that snapshot, sends it what comes next. It started once more with that, and then never again.
func TestKilledBetweenSnapshotAndOldLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.NewWith(t, often, 3, "us-east-1")
		c.Ready()
		client := c.Client("us-east-1/1")
		write(t, client, 5)
		c.Kill(victim)
		write(t, client, 50)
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
			write(t, client, 3)
			c.Stop(victim)
		}
	})
}

// TestFarBehindOnANarrowLink: a node was away while 400 records of 8 KB were written, and comes back over a link of 100 KB a second. Its
// Region writes on meanwhile.
func TestFarBehindOnANarrowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const victim = "us-east-1/3"
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		client := c.Client("us-east-1/1")
		made, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			t.Fatal(err)
		}
		change := func(i int) {
			random := make([]byte, 4000) // so that it is as long in the log
			_, _ = mathrand.NewChaCha8([32]byte{byte(i)}).Read(random)
			text := hex.EncodeToString(random)
			if _, err := client.UpdateKeyDescription(t.Context(), &kms.UpdateKeyDescriptionInput{KeyId: made.KeyMetadata.KeyId, Description: &text}); err != nil {
				t.Fatal(err)
			}
		}
		c.Kill(victim)
		for i := range 400 {
			change(i)
		}
		c.Start(victim)
		c.Narrow(victim, 100_000)
		began := time.Now()
		for i := 0; c.Nodes[victim].Status().Seq+1 < c.Nodes["us-east-1/1"].Status().Seq; i++ {
			change(i)
			if time.Sleep(250 * time.Millisecond); time.Since(began) > 10*time.Minute {
				t.Fatalf("after ten minutes it is at record %d of %d", c.Nodes[victim].Status().Seq, c.Nodes["us-east-1/1"].Status().Seq)
			}
		}
		t.Logf("it has caught up after %v", time.Since(began))
	})
}

// writesAgain returns how long it takes until a key can be made: ten minutes, or never.
func writesAgain(t *testing.T, client *kms.Client) time.Duration {
	t.Helper()
	began := time.Now()
	for time.Since(began) < 10*time.Minute {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		_, err := client.CreateKey(ctx, &kms.CreateKeyInput{})
		cancel()
		if err == nil {
			break
		}
		time.Sleep(time.Second)
	}
	t.Logf("a key was made after %v", time.Since(began))
	return time.Since(began)
}

// TestSnapshotToASlowDisk: a Region has one node left, and one that needs a snapshot, whose disk takes 150 ms before and after each write.
func TestSnapshotToASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = "us-east-1/3"
		c := nodetest.NewWith(t, often, 3, "us-east-1")
		c.Ready()
		c.Kill(slow)
		write(t, c.Client("us-east-1/1"), 200)
		leader, other := c.Leader("us-east-1"), "us-east-1/1"
		if leader == other {
			other = "us-east-1/2"
		}
		c.SetDisk(slow, func(string) time.Duration { return 150 * time.Millisecond })
		c.Start(slow)
		c.Kill(other)
		if after := writesAgain(t, c.Client(leader)); after > time.Minute {
			t.Errorf("the Region did not write for %v", after)
		}
	})
}

// TestLeaderEndsWhileItSendsASnapshot: it does not wait for the answer of a node whose disk is very slow.
func TestLeaderEndsWhileItSendsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = "us-east-1/3"
		c := nodetest.NewWith(t, often, 3, "us-east-1")
		c.Ready()
		c.Kill(slow)
		write(t, c.Client("us-east-1/1"), 50)
		writes := c.Trap(slow, "write snapshot")
		c.Start(slow)
		<-writes
		began := time.Now()
		c.Stop(c.Leader("us-east-1"))
		if after := time.Since(began); after > 10*time.Second {
			t.Errorf("it ended after %v", after)
		}
	})
}

// TestDiskThatHangs: the disk of a leader answers no more, and reports no error. The leader ends, so another one leads.
func TestDiskThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		var failed atomic.Value
		c.Failed = func(name string, err error) { failed.Store(name); t.Log(err) }
		c.Ready()
		leader, other := c.Leader("us-east-1"), "us-east-1/1"
		if leader == other {
			other = "us-east-1/2"
		}
		c.SetDisk(leader, func(string) time.Duration { return time.Hour })
		if after := writesAgain(t, c.Client(other)); after > time.Minute || failed.Load() != leader {
			t.Errorf("the Region did not write for %v, and %v has failed, not %s", after, failed.Load(), leader)
		}
		c.SetDisk(leader, nil)
		c.Kill(leader)
		c.Start(leader)
		c.Ready()
	})
}
