package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/region/layout"
)

func (c *testCluster) poll(s *Shredder) {
	c.t.Helper()
	must(c.t, s.Poll(c.t.Context(), c.Manager, clusterOf(c.t, c.Manager)))
}

func TestShredderReachesEveryRingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, "cluster", "kept", "deleted"), new(Shredder)
		file := c.backUp()
		first, second, removed := c.copyRing(), c.copyRing(), c.copyRing()
		must(t, os.RemoveAll(removed))
		c.poll(s)

		before := storedFiles(t, c.Manager)
		c.create("new")
		c.poll(s)
		wantUnchanged(t, before)

		// A directory that fails does not stop the others, and is tried again.
		c.deleteKey("deleted")
		errFull := errors.New("disk full")
		c.BeforeStep = func(string) error {
			c.BeforeStep = nil
			return errFull
		}
		wantError(t, s.Poll(t.Context(), c.Manager, clusterOf(t, c.Manager)), errFull.Error(), c.scheduledRingDir())
		wantLost(t, file, first, "deleted")
		wantLost(t, file, second, "deleted")
		c.poll(s)
		wantLost(t, file, c.Schedule.Keyring, "deleted")
		if exists(removed) {
			t.Error("a removed key ring directory was created again")
		}
	})
}

// Opening a key ring can take a request to a key provider, so an idle Shredder must not do it.
func TestShredderOpensRingOnlyIfItMayHaveChanged(t *testing.T) {
	c, s := newCluster(t, "cluster"), new(Shredder)
	wantOpened := func(when string, want bool) {
		t.Helper()
		c.fake.ringReads = 0
		c.poll(s)
		if opened := c.fake.ringReads > 0; opened != want {
			t.Errorf("%s: opened is %t, want %t", when, opened, want)
		}
	}
	wantOpened("without copies", false)
	c.copyRing()
	wantOpened("first poll", true)
	wantOpened("idle", false)
	c.save()
	wantOpened("after the node saved its ring", true)
	editCluster(t, c.Manager, func(f *layout.Cluster) { f.Regions[0].Nodes[0].Remote = true })
	wantOpened("with a remote node", true)
	wantOpened("idle with a remote node", true)
}

// TestShreddingLeavesOthersAlone deletes material that others have too, and have saved in the same
// directory.
func TestShreddingLeavesOthersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ancestor, unrelated := newCluster(t, "ancestor"), newCluster(t, "unrelated")
		ancestor.createImported("shared")
		unrelated.createImported("shared")
		unrelated.Schedule = ancestor.Schedule
		dir := ancestor.scheduledRingDir()
		must(t, unrelated.CopyRing(t.Context(), dir))
		must(t, os.Remove(filepath.Join(onlyCopy(t, dir), manifestFile))) // only its ring names its owner
		must(t, ancestor.CopyRing(t.Context(), dir))
		locked, r := newManagerOf(t, "locked", east)
		r.lock = unknownLock(t)
		must(t, locked.CopyRing(t.Context(), dir))
		c := ancestor.restore("restored", ancestor.dump(), dir)
		theirs, own := storedFiles(t, c.Manager), c.dump()

		c.poll(new(Shredder))
		if len(storedFiles(t, c.Manager)) != len(theirs) {
			t.Error("the Shredder wrote to a directory that the cluster was only restored from")
		}
		must(t, c.CopyRing(t.Context(), dir))
		c.deleteMaterial("shared")
		c.poll(new(Shredder))
		wantUnchanged(t, theirs)
		wantLost(t, own, dir, "shared")
		c.log.want(t)
	})
}

// Regions of one cluster can be told to use the same directory.
func TestShreddingLeavesOtherRegionsAlone(t *testing.T) {
	c := newCluster(t, "cluster", "deleted")
	other, r := newManagerOf(t, "cluster", west)
	r.lock = unknownLock(t) // opening its ring would log a warning
	dir := c.scheduledRingDir()
	must(t, other.CopyRing(t.Context(), dir))
	c.deleteKey("deleted")
	c.poll(new(Shredder))
	theirs := storedIn(t, onlyCopy(t, dir)) // the Shredder has not added one
	must(t, c.CopyRing(t.Context(), dir))
	wantUnchanged(t, theirs)
	c.log.want(t)
}

// TestReimportSurvivesUnconfirmedDeletion recovers to a point at which material was deleted, but the
// Region had not confirmed it. It does so after the recovery, although the material was imported again.
func TestReimportSurvivesUnconfirmedDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "other")
		c.createImported("imported")
		c.unconfirmed = true
		c.deleteMaterial("imported")
		older := c.dump()
		c.importMaterial("imported", 0)
		newer, rings := c.dump(), c.copyRing()
		c.unconfirmed = false
		lostDir := c.recoverFrom(older, rings)
		c.poll(new(Shredder))
		wantLost(t, newer, rings)
		wantLost(t, newer, lostDir)
	})
}

// A node applies a deletion some time before it saves its key ring.
func TestCopyIsShreddedBeforeNodesRing(t *testing.T) {
	c := newCluster(t, "cluster", "kept", "deleted")
	file := c.dump()
	saved, err := c.fake.Ring()
	must(t, err)
	c.deleteKey("deleted")
	c.fake.ring = saved
	wantLost(t, file, c.copyRing(), "deleted")
}

func TestOldNodeDirectoryThatDoesNotOpen(t *testing.T) {
	c := newCluster(t, "cluster")
	dir := c.nodeDir() + LostSuffix + "1"
	saveRing(t, dir, c.fake.ring, unknownLock(t))
	before := storedIn(t, dir)
	c.poll(new(Shredder))
	wantPlan(t, c, true)
	wantUnchanged(t, before)
	c.log.want(t, "cannot open the key ring in "+dir)
}

func TestLostFilesWithoutSurvivor(t *testing.T) {
	m, _ := newManager(t)
	files, err := LostFiles(m.Dir, nil, "")
	if err != nil || len(files) != 1 || !bytes.Equal(files[clusterFile], readFile(t, m.Dir.ClusterFile())) {
		t.Errorf("got %d files and error %v, want only cluster.json", len(files), err)
	}
}
