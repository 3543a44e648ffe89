package cluster_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// shredPoll covers one poll of the supervisor.
const shredPoll = 31 * time.Second

// startShredding runs the supervisor's shredding loop, which bubbletest omits, until the test ends.
func startShredding(t *testing.T, c *bubbletest.Cluster) {
	var g sync.WaitGroup
	loop := c.ShredderLoop()
	g.Go(func() { loop(t.Context()) })
	t.Cleanup(g.Wait)
}

// wantLost restores a backup with the rings in dir, and counts the materials they cannot decrypt.
func wantLost(t *testing.T, dir, file string, want int) {
	t.Helper()
	if _, result := restoreElsewhere(t, dir, file); len(result[0].Lost) != want {
		t.Errorf("the key ring in %s cannot decrypt %d materials, want %d", dir, len(result[0].Lost), want)
	}
}

func TestSupervisorShredsRingCopies(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		scheduled, first, second, removed := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{
			Regions: []string{east}, Nodes: 1, Schedule: cluster.Schedule{BackupTo: t.TempDir(), BackupKeyring: scheduled},
		}})
		startShredding(t, c)
		deleted, deletedInDrill := c.KMS(east).Make(false), c.KMS(east).Make(false)
		made, err := c.BackUpAll(t.Context())
		must(t, err)
		for _, dir := range []string{first, second, removed} {
			must(t, c.BackupRing(east, dir))
		}
		must(t, os.RemoveAll(removed))
		time.Sleep(shredPoll)

		keystore := func() string {
			b, err := os.ReadFile(filepath.Join(first, "keystore"))
			must(t, err)
			return string(b)
		}
		before := keystore()
		c.KMS(east).Make(false)
		restored, _ := restoreElsewhere(t, first, made[0].File)
		restored.File.Backups = nil
		must(t, layout.WriteCluster(restored.Dir, restored.File))
		drill := bubbletest.New(t, bubbletest.Options{Folder: string(restored.Dir)})
		startShredding(t, drill)
		destroyKey(t, drill, east, deletedInDrill)
		time.Sleep(shredPoll)
		if keystore() != before {
			t.Error("the copy was rewritten although its cluster destroyed nothing")
		}

		destroyKey(t, c, east, deleted)
		time.Sleep(shredPoll)
		for _, dir := range []string{scheduled, first, second} {
			wantLost(t, dir, made[0].File, 1)
		}
		if _, err := os.Stat(removed); err == nil {
			t.Error("a removed key ring directory was created again")
		}
	})
}

func TestPruneShredsOldNodeDirectories(t *testing.T) {
	sizetest.Slow(t)
	for name, empty := range map[string]bool{"from a survivor": false, "empty": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{Regions: []string{east, west}, Nodes: 1}})
				startShredding(t, c)
				ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
				shared := c.KMS(west).Make(true)
				c.KMS(west).Replicate(shared, c.KMS(east))
				c.KMS(east).Make(false) // after an empty recovery, only the old ring decrypts this key
				must(t, second(c.Backup(ctx, east, file)))
				must(t, c.Stop(ctx, east+"/1"))
				result, err := c.RecoverRegion(ctx, east, cluster.RecoverOptions{Empty: empty, Force: true})
				must(t, err)
				c.Verify()
				destroyKey(t, c, east, shared)
				time.Sleep(shredPoll)
				wantLost(t, result.Aside[0], file, 0)
				wantPrune(t, c, false, true, "shred key ring "+shared)
				wantLost(t, result.Aside[0], file, 1)
			})
		})
	}
}
