package released

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// The releases whose saved key rings are inherited after an upgrade, and those whose rings stay the cluster's own.
var (
	inheritedRings = []string{"442e7668", "9a707b2e", "3f97ea68"}
	ownRings       = []string{
		"17b5f415", "5ef8f145", "777dca57", "d841ae60", "ca85c116", "77083e82", "dd8f8557", "808d4c7f", "0eb74f4d",
		"91b3d54d", "61d121b0", "5c48481f", "80d9a74f",
	}
)

// upgrade starts the data directory with the given name from each release's keyrings.tar.gz, as if it had not moved.
func upgrade(
	t *testing.T, releases []string, name string, test func(t *testing.T, c *bubbletest.Cluster, root, firstKey string),
) {
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			root := unpackAndMove(t, filepath.Join("testdata", release, "keyrings.tar.gz"), "/tmp/meridian-keyrings")
			dir := filepath.Join(root, name)
			keepOwner(t, dir)
			firstKey, err := os.ReadFile(filepath.Join(root, "first.key"))
			kmstest.OK(t, err)
			afterRetention(t, func(t *testing.T) {
				c := bubbletest.New(t, bubbletest.Options{DataDir: dir, Options: operate.Options{Port: 21000}})
				c.KMS(east).Trying(testkit.ElectionAttempts).Make(false)
				test(t, c, root, string(firstKey))
			})
		})
	}
}

// keepOwner makes owner.json, if the release wrote one, match the unpacked directory.
func keepOwner(t *testing.T, dir string) {
	path := filepath.Join(dir, "owner.json")
	var recorded, here map[string]json.RawMessage
	err := layout.ReadFile(path, &recorded)
	if os.IsNotExist(err) {
		return
	}
	kmstest.OK(t, err)
	kmstest.OK(t, os.Remove(path))
	kmstest.OK(t, backup.Claim(layout.Dir(dir), t.Logf))
	kmstest.OK(t, layout.ReadFile(path, &here))
	recorded["path"], recorded["mark"] = here["path"], here["mark"]
	kmstest.OK(t, layout.WriteFile(path, recorded, 0o600))
}

// The key rings of an earlier release keep deleted keys until one prune.
func TestPruneReplacesKeyRingsOfEarlierRelease(t *testing.T) {
	sizetest.Slow(t)
	upgrade(t, inheritedRings, "data", func(t *testing.T, c *bubbletest.Cluster, root, key string) {
		before := readTree(t, filepath.Join(root, "rings"), filepath.Join(root, "manual"))
		destroyKey(t, c, key)
		backUp(t, c)
		wantUnchanged(t, before)
		status, err := c.Client().Status(t.Context())
		kmstest.OK(t, err)
		if status.InheritedKeyRings != 2 {
			t.Errorf("the inherited key rings are %q, want two", status.InheritedKeyRingPaths)
		}
		prune(t, c)
		status, err = c.Client().Status(t.Context())
		if kmstest.OK(t, err); status.InheritedKeyRings > 0 {
			t.Errorf("the prune left %q", status.InheritedKeyRingPaths)
		}
		if _, lost := restore(t, status.Regions[0].Backup.File, filepath.Join(root, "rings")); len(lost) > 0 {
			t.Errorf("the new backup has lost %q", lost)
		}
		for _, rings := range []string{"rings", "manual"} {
			_, lost := restore(t, filepath.Join(root, "later.backup"), filepath.Join(root, rings))
			if len(lost) != 1 || !strings.HasSuffix(lost[0], key) {
				t.Errorf("%s has lost %q, want only %s", rings, lost, key)
			}
		}
	})
}

// The older copy lacks a key that a later backup has.
func TestUpgradeOfOlderCopySparesKeyRings(t *testing.T) {
	sizetest.Slow(t)
	upgrade(t, inheritedRings, "older", func(t *testing.T, c *bubbletest.Cluster, root, key string) {
		before := readTree(t, filepath.Join(root, "rings"), filepath.Join(root, "manual"))
		destroyKey(t, c, key)
		kmstest.OK(t, c.BackupRing(east, filepath.Join(root, "manual")))
		backUp(t, c)
		wantUnchanged(t, before)
		status, err := c.Client().Status(t.Context())
		kmstest.OK(t, err)
		if status.InheritedKeyRings != 2 {
			t.Errorf("the inherited key rings are %q, want two", status.InheritedKeyRingPaths)
		}
		for _, rings := range []string{"rings", "manual"} {
			if _, lost := restore(t, filepath.Join(root, "later.backup"), filepath.Join(root, rings)); len(lost) > 0 {
				t.Errorf("%s has lost %q", rings, lost)
			}
		}
	})
}

// Neither a deletion nor a rollback takes a key out of an earlier release's backup.
func TestUpgradeKeepsDeletedKeyInBackup(t *testing.T) {
	sizetest.Slow(t)
	for _, name := range []string{"data", "older"} {
		upgrade(t, ownRings, name, func(t *testing.T, c *bubbletest.Cluster, root, key string) {
			destroyKey(t, c, key)
			backUp(t, c)
			if _, lost := restore(t, filepath.Join(root, "later.backup"), filepath.Join(root, "rings")); len(lost) > 0 {
				t.Errorf("%s: the later backup has lost %q", name, lost)
			}
		})
	}
}
