package backup

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// The tests in this file give the schedule directories with damaged, stray or unreadable files.

func TestDamagedLedgerStopsTheSchedule(t *testing.T) {
	m, _ := newManager(t)
	path := writeFile(t, ledgerFile(m.Dir, east), []byte("{"))
	_, err := m.RunScheduled(t.Context())
	wantError(t, err, path, "if you remove it")
	if files, _ := list(t.Context(), m.Schedule.To); len(files) > 0 {
		t.Errorf("backups that never expire were left: %v", files)
	}
}

// TestOldFileKeepsRingThatItMayNeed puts an old file that the ledger lacks beside an expired backup.
func TestOldFileKeepsRingThatItMayNeed(t *testing.T) {
	const name = east + ".19990101T000000Z"
	state := emptyState(t, "cluster", east)
	for what, tc := range map[string]struct {
		name    string
		content []byte
		keeps   bool
	}{
		"from a later release": {name, fromLaterRelease(state), true},
		"no backup":            {name, []byte("text"), false},
		"failed its trial":     {name + failedSuffix, state, false},
		"another cluster's":    {name, emptyState(t, "other", east), false},
	} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, r := newManager(t)
				old := r.ring.Generation()
				runScheduled(t, m)
				file := writeFile(t, filepath.Join(m.Schedule.To, tc.name), tc.content)
				r.replaceRing(t, east)
				time.Sleep(2 * time.Hour)
				runScheduled(t, m)
				if kept := hasGeneration(t, m, old); kept != tc.keeps || !exists(file) {
					t.Errorf("key ring kept: %t, file kept: %t", kept, exists(file))
				}
			})
		})
	}
}

// A prune must not delete a backup without knowing which keys it has.
func TestPruneStopsAtUnreadableBackup(t *testing.T) {
	const name = east + ".20200101T000000Z"
	m, _ := newManager(t)
	s3, prefix := newBucket(t, map[string][]byte{name: emptyState(t, "cluster", east)})
	m.Schedule.To = prefix
	runScheduled(t, m)
	denyReads(s3, name)
	_, err := m.PlanPrune(t.Context(), true)
	wantError(t, err, name)
}

func TestStrayFilesInRingDirectoryAreIgnored(t *testing.T) {
	m, _ := newManager(t)
	var log messages
	m.Logf = log.logf
	dir := m.scheduledRingDir()
	for _, name := range []string{"notes.1", "lost+found/file"} {
		writeFile(t, filepath.Join(dir, generationsDir, name), nil)
	}
	stray := storedFiles(t, m)
	runScheduled(t, m)
	wantUnchanged(t, stray)
	log.want(t)
}

func TestDataDirectoryAsRingDirectory(t *testing.T) {
	m, _ := newManager(t)
	writeFile(t, m.Dir.SessionKey(), nil)
	before := storedIn(t, string(m.Dir))
	must(t, m.CopyRing(t.Context(), string(m.Dir)))
	wantUnchanged(t, before)
	if exists(filepath.Join(string(m.Dir), rootFile)) {
		t.Error("the data directory was taken for a ring directory")
	}
}

// TestLeftoversOfEarlierReleases uses the directories in which earlier releases staged a key ring. After
// a crash, they may have its only copy.
func TestLeftoversOfEarlierReleases(t *testing.T) {
	m, r := newManager(t)
	dir := m.scheduledRingDir()
	var generations []string
	for _, name := range []string{".new-old", ".new"} {
		saveRing(t, filepath.Join(dir, name), r.ring, nil)
		generations = append(generations, r.ring.Generation())
		r.replaceRing(t, east)
	}
	saveRing(t, filepath.Join(dir, generationsDir, tempDir), r.ring, nil)
	must(t, m.CopyRing(t.Context(), dir))
	for _, generation := range generations {
		if !hasGeneration(t, m, generation) {
			t.Errorf("generation %s is lost", generation)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".*")); len(left) > 0 || exists(filepath.Join(dir, generationsDir, tempDir)) {
		t.Errorf("staging directories are left: %q", left)
	}
}

// A top level with half a key ring has no owner, so it stays, and the copy goes to generations only.
func TestHalfARingIsKept(t *testing.T) {
	for _, name := range []string{rootFile, keystoreFile} {
		m, r := newManager(t)
		writeFile(t, filepath.Join(m.scheduledRingDir(), name), []byte("half"))
		before := storedFiles(t, m)
		must(t, m.CopyRing(t.Context(), m.scheduledRingDir()))
		wantUnchanged(t, before)
		if !hasGeneration(t, m, r.ring.Generation()) {
			t.Errorf("with only %s: the key ring was not saved", name)
		}
	}
}

// A copy that has lost its manifest is identified by its ring, shredded, and then never expires.
func TestCopyWithoutManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "kept", "deleted")
		older, dir := c.dump(), c.scheduledRingDir()
		c.create("late")
		newer := c.dump()
		c.backUp()
		renamed := filepath.Join(dir, generationsDir, "renamed.1")
		must(t, os.Rename(onlyCopy(t, dir), renamed))
		must(t, os.Remove(filepath.Join(renamed, manifestFile)))

		c.recoverFrom(older, dir)
		c.deleteKey("deleted")
		time.Sleep(2 * time.Hour)
		c.backUp()
		wantLost(t, newer, dir, "deleted")
		if exists(renamed) {
			t.Error("the copy that still decrypts the deleted key is left")
		}
	})
}

func TestPruneDeletesCopyWithoutManifest(t *testing.T) {
	original := newCluster(t, "original", "key")
	dir := original.copyRing()
	damaged := onlyCopy(t, dir)
	must(t, os.Remove(filepath.Join(damaged, manifestFile)))
	for _, name := range []string{rootFile, keystoreFile, clusterFile} {
		must(t, os.Remove(filepath.Join(dir, name)))
	}
	c := original.restore("restored", original.dump(), dir)
	c.backUp()
	prune(t, c, true, "delete key ring of original")
	if exists(damaged) {
		t.Errorf("%s is left", damaged)
	}
}

// TestLaggingNodeIsNotTakenForADeletion copies the ring from a node that has not stored some material,
// although the last copy had it. An earlier generation has it too, and must keep it.
func TestLaggingNodeIsNotTakenForADeletion(t *testing.T) {
	const leaf = keyring.FirstLeaf
	m, r := newManager(t)
	store := func(leaves map[materialID]uint64) {
		state := &inventory{life: 1, leaves: leaves, destroyed: map[materialID]int64{}}
		settings := layout.Files{clusterFile: readFile(t, m.Dir.ClusterFile())}
		must(t, m.withRingDir(t.Context(), m.scheduledRingDir(), func(d *ringDir) error {
			return d.store(t.Context(), snapshot{ring: r.ring, state: state, settings: settings}, manifest{})
		}))
	}
	held := map[materialID]uint64{{1}: leaf}
	must(t, r.ring.DestroyExcept([]uint64{leaf}, leaf+1))
	store(held)
	earlier := storedIn(t, onlyCopy(t, m.scheduledRingDir()))
	r.replaceRing(t, east)
	store(held)
	store(nil)
	wantUnchanged(t, earlier)
}

// While the backup disk is not mounted, its files are not listed. Their key ring must stay, and they
// must still expire once the disk is back.
func TestUnmountedBackupDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r := newManager(t)
		old, file := r.ring.Generation(), runScheduled(t, m).File
		content := readFile(t, file)
		must(t, os.Remove(file))
		r.replaceRing(t, east)
		time.Sleep(time.Minute)
		runScheduled(t, m)
		if !hasGeneration(t, m, old) {
			t.Error("the key ring of the unlisted backup was erased")
		}

		writeFile(t, file, content)
		time.Sleep(2 * time.Hour)
		runScheduled(t, m)
		if exists(file) || hasGeneration(t, m, old) {
			t.Errorf("expired backup kept: %t, its key ring kept: %t", exists(file), hasGeneration(t, m, old))
		}
		time.Sleep(time.Minute)
		runScheduled(t, m)
		if l, err := readLedger(m.Dir, east); err != nil || len(l.Files) != 2 {
			t.Errorf("the ledger has %v (%v), want only the two remaining backups", l.Files, err)
		}
	})
}
