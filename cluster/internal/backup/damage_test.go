package backup

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// The tests in this file give the schedule directories with damaged, stray or unreadable files.

func TestDamagedLedgerStopsTheSchedule(t *testing.T) {
	m, _ := newManager(t)
	path := writeFile(t, ledgerFile(m.Dir, east), []byte("{"))
	_, err := m.RunScheduled(t.Context(), "")
	wantError(t, err, path, "if you remove it")
	if files, _ := list(t.Context(), m.Schedule.To); len(files) > 0 {
		t.Errorf("backups that never expire were left: %v", files)
	}
}

// TestPruneKeepsRingThatAnOldFileMayNeed puts an old file that the ledger lacks beside an expired backup.
func TestPruneKeepsRingThatAnOldFileMayNeed(t *testing.T) {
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
				writeFile(t, filepath.Join(m.Schedule.To, tc.name), tc.content)
				r.replaceRing(t, east)
				time.Sleep(2 * time.Hour)
				runScheduled(t, m)
				plan, err := m.PlanPrune(t.Context(), false)
				if err == nil {
					err = plan.Apply(t.Context())
				}
				must(t, err)
				if kept := hasGeneration(t, m, old); kept != tc.keeps {
					t.Errorf("key ring kept: %t", kept)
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

// While the backup disk is not mounted, its files are not listed. They must still expire once the disk is back.
func TestUnmountedBackupDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		file := runScheduled(t, m).File
		content := readFile(t, file)
		must(t, os.Remove(file))
		time.Sleep(time.Minute)
		runScheduled(t, m)

		writeFile(t, file, content)
		time.Sleep(2 * time.Hour)
		runScheduled(t, m)
		if exists(file) {
			t.Error("the expired backup was kept")
		}
		time.Sleep(time.Minute)
		runScheduled(t, m)
		if l, err := readLedger(m.Dir, east); err != nil || len(l.Files) != 2 {
			t.Errorf("the ledger has %v (%v), want only the two remaining backups", l.Files, err)
		}
	})
}

// Earlier releases staged a key ring in these directories. After a crash, one may have its only copy.
func TestLeftoversOfEarlierReleasesAreInherited(t *testing.T) {
	m, r := newManager(t)
	dir := m.scheduledRingDir()
	var generations []string
	for _, name := range []string{".new-old", ".new", generationsDir + "/.tmp"} {
		saveRing(t, filepath.Join(dir, name), r.ring, nil)
		generations = append(generations, r.ring.Generation())
		r.replaceRing(t, east)
	}
	must(t, m.CopyRing(t.Context(), dir))
	for _, generation := range generations {
		if !hasGeneration(t, m, generation) {
			t.Errorf("generation %s is lost", generation)
		}
	}
	wantInherited(t, m, fileCounts{rings: 3})
}
