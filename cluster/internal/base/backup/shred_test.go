package backup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

func (c *testCluster) poll(s *Shredder) {
	c.t.Helper()
	must(c.t, s.Poll(c.t.Context(), c.Manager, clusterOf(c.t, c.Manager)))
}

func TestShredderReachesEveryRingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster(t, "cluster", "kept", "deleted"), new(Shredder)
		file, generation := c.backUp(), c.fake.ring.Generation()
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

		// Shredding neither pins the schedule's copy nor postpones its expiry.
		time.Sleep(2 * time.Hour)
		c.poll(new(Shredder))
		c.recoverEmpty()
		c.backUp()
		if hasGeneration(t, c.Manager, generation) {
			t.Error("the shredded key ring has not expired with its backup")
		}
		c.log.want(t, "erased the key ring")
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

// TestShreddingReachesEarlierLives recovers twice, and each time loses a key that only the ring of
// that life decrypts.
func TestShreddingReachesEarlierLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "kept", "deleted")
		rings := t.TempDir()
		var backups, lostDirs []string
		for _, lost := range []string{"lost in life 1", "lost in life 2"} {
			older := c.dump()
			c.create(lost)
			backups = append(backups, c.dump())
			must(t, c.CopyRing(t.Context(), rings))
			lostDirs = append(lostDirs, c.recoverFrom(older, rings))
		}
		// Without an index, only the lineage shows which leaves the first life shares with the third.
		indexes, err := filepath.Glob(filepath.Join(lostDirs[0], indexFile+".*"))
		must(t, err)
		must(t, os.Remove(indexes[0]))
		must(t, os.Mkdir(c.nodeDir()+LostSuffix+"without a ring", 0o700))
		c.create("new")
		c.deleteKey("new")
		c.deleteKey("deleted")
		c.poll(new(Shredder))
		for i, file := range backups {
			wantLost(t, file, rings, "deleted")
			wantLost(t, file, lostDirs[i], "deleted")
		}
		c.log.want(t)

		// Rings that have nothing more to lose are not written again.
		before := storedIn(t, lostDirs...)
		earlier, err := filepath.Glob(filepath.Join(rings, generationsDir, east+".[12].*"))
		must(t, err)
		if len(earlier) != 2 {
			t.Fatalf("the copies of lives 1 and 2 are %q", earlier)
		}
		copies := storedIn(t, earlier...)
		c.poll(new(Shredder))
		wantUnchanged(t, before)
		wantUnchanged(t, copies)
	})
}

// After an empty recovery the key rings are unrelated, so only the index can find material that the
// Region has stored again. The Shredder may poll before or after the Region confirms the deletion.
func TestShreddingFindsMaterialUnderAnotherRing(t *testing.T) {
	for name, unconfirmed := range map[string]bool{"confirmed": false, "unconfirmed": true} {
		t.Run(name, func(t *testing.T) {
			c, s := newCluster(t, "cluster", "lost"), new(Shredder)
			c.createImported("imported")
			file, rings := c.dump(), c.copyRing()
			lostDir := c.recoverEmpty()
			c.createImported("imported")
			c.unconfirmed = unconfirmed
			c.deleteMaterial("imported")
			c.poll(s)
			c.unconfirmed = false
			c.advance(time.Second)
			c.poll(s)
			wantLost(t, file, rings, "imported")
			wantLost(t, file, lostDir, "imported")
		})
	}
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

// TestReimportSurvivesEarlierDeletion recovers to a point between the deletion of material and its
// second import. The log then ends with the deletion, which does not apply to the later backup.
func TestReimportSurvivesEarlierDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "other")
		c.createImported("imported")
		c.deleteMaterial("imported")
		older := c.dump()
		c.importMaterial("imported", 0)
		newer, rings := c.dump(), c.copyRing()
		c.recoverFrom(older, rings)
		c.poll(new(Shredder))
		wantLost(t, newer, rings)

		c.importMaterial("imported", 0)
		c.poll(new(Shredder))
		wantLost(t, newer, rings)
		c.deleteMaterial("imported")
		c.poll(new(Shredder))
		wantLost(t, newer, rings, "imported")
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
	c.log.want(t, "cannot open the key ring in "+dir, "cannot open the key ring in "+dir)
}

// An old node directory without cluster.json has no record of its life, unless its ring is of the
// current generation, as after a node's replacement.
func TestOldNodeDirectoryWithoutClusterFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "kept", "deleted")
		older := c.dump()
		earlierLife := c.recoverFrom(older, c.nodeDir())
		must(t, os.Remove(filepath.Join(earlierLife, clusterFile)))
		editCluster(t, c.Manager, func(f *layout.Cluster) { f.Regions[0].ShredsFromLife = 0 }) // as earlier releases do
		sameLife := c.nodeDir() + LostSuffix + "replaced"
		saveRing(t, sameLife, c.fake.ring, nil)
		newer := c.dump()
		c.deleteKey("deleted")
		c.poll(new(Shredder))
		wantLost(t, older, earlierLife)
		wantLost(t, newer, sameLife, "deleted")
	})
}

func TestLostFilesWithoutSurvivor(t *testing.T) {
	m, _ := newManager(t)
	files, err := LostFiles(m.Dir, nil, "")
	if err != nil || len(files) != 1 || !bytes.Equal(files[clusterFile], readFile(t, m.Dir.ClusterFile())) {
		t.Errorf("got %d files and error %v, want only cluster.json", len(files), err)
	}
}

// TestShreddingRingWithMasterKey uses the ring of a node that stopped before it dropped its master key,
// from which all leaves below FirstLeaf derive.
func TestShreddingRingWithMasterKey(t *testing.T) {
	const deleted, kept, unlisted = 1, 2, 3
	for name, tc := range map[string]struct{ indexed, want []uint64 }{
		"the index may be incomplete": {[]uint64{deleted, kept}, []uint64{deleted, kept, unlisted}},
		"the index is complete":       {[]uint64{deleted, kept, keyring.FirstLeaf}, []uint64{kept}},
	} {
		_, old := newManager(t)
		_, current := newManager(t)
		r := retainedRing{ring: old.ring}
		for i, leaf := range tc.indexed {
			r.index = append(r.index, indexEntry{ID: materialID{byte(i)}, Leaf: leaf})
		}
		live := snapshot{ring: current.ring, state: &inventory{destroyed: map[materialID]int64{r.index[0].ID: 1}}}
		must(t, live.destroyIn(r))
		got := slices.DeleteFunc([]uint64{deleted, kept, unlisted}, func(l uint64) bool { return !r.ring.HasLeaf(l) })
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: the ring has the leaves %d, want %d", name, got, tc.want)
		}
	}
}

func TestOwnCopyThatDoesNotOpenIsKept(t *testing.T) {
	m, r := newManager(t)
	var log messages
	m.Logf, r.lock = log.logf, unknownLock(t)
	dir := m.scheduledRingDir()
	must(t, m.CopyRing(t.Context(), dir))
	locked := onlyCopy(t, dir)
	before := storedIn(t, locked)
	r.replaceRing(t, east)
	must(t, new(Shredder).Poll(t.Context(), m, clusterOf(t, m)))
	wantUnchanged(t, before)
	log.want(t, "cannot open the key ring in "+locked)
}

// After an interrupted recovery, cluster.json can describe another key ring than the one beside it.
func TestLineageOfAnotherRingIsIgnored(t *testing.T) {
	m, r := newManager(t)
	file := clusterOf(t, m)
	for generation, want := range map[string]uint64{r.ring.Generation(): 7, "another": 0} {
		file.Regions[0].RingLineage = &layout.RingLineage{Generation: generation, Ancestors: map[string]uint64{"parent": 7}}
		if got := ancestors(r.ring, file)["parent"]; got != want {
			t.Errorf("lineage of %s: the ring shares %d leaves with the parent, want %d", generation, got, want)
		}
	}
}
