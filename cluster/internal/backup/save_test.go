package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// clone starts a copy that cannot tell that it is one, like a disk image on another machine.
func (c *testCluster) clone() *testCluster {
	must(c.t, Claim(c.Dir, c.Logf))
	twin := c.copy()
	var s succession
	must(c.t, layout.ReadFile(successionFile(twin.Dir), &s))
	mark, err := readMark(twin.Dir)
	must(c.t, err)
	s.Path, s.Mark = string(twin.Dir), mark
	must(c.t, layout.WriteFile(successionFile(twin.Dir), s, 0o600))
	return twin
}

// wantTopLevelLinked requires that dir has one key ring, which its top level links to.
func wantTopLevelLinked(t *testing.T, dir string) {
	t.Helper()
	only := savedRing{path: onlyCopy(t, dir)}
	for _, name := range topLevelFiles {
		if !only.sharesFile(dir, name) {
			t.Errorf("%s in %s is not that of %s", name, dir, only.path)
		}
	}
}

// In each case, the cluster that saves its key ring lacks a key of the backup.
func TestSaveNeverLosesAKey(t *testing.T) {
	for name, diverge := range map[string]func(c *testCluster, dir string) (next *testCluster, backup string){
		"the key was deleted": func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			c.deleteKey("first")
			return c, backup
		},
		"its material was imported again": func(c *testCluster, dir string) (*testCluster, string) {
			c.createImported("imported")
			backup := c.manual(dir).File
			c.deleteMaterial("imported")
			c.importMaterial("imported", 0)
			return c, backup
		},
		"the nodes were rolled back": func(c *testCluster, dir string) (*testCluster, string) {
			rollBack := c.rewind()
			c.create("late")
			backup := c.manual(dir).File
			rollBack()
			c.manual(dir) // this ring still derives the wrapping key of "late"
			c.create("other", "another")
			c.deleteKey("other")
			return c, backup
		},
		"another generation": func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			c.fake.replaceRing(c.t, east)
			return c, backup
		},
		"a clone deleted it": func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			clone := c.clone()
			clone.deleteKey("first")
			return clone, backup
		},
		"a copy deleted it": func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			drill := c.copy()
			drill.deleteKey("first")
			return drill, backup
		},
		"the backup could not save its key ring": func(c *testCluster, dir string) (*testCluster, string) {
			c.create("late")
			c.Region = unreadableRing{c.fake}
			backup := c.manual("").File
			c.Region = c.fake
			c.deleteKey("late")
			return c, backup
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "kept", "first")
			c.Schedule = nil
			dir := c.copyRing()
			next, backup := diverge(c, dir)
			must(t, next.CopyRing(t.Context(), dir))
			wantLost(t, backup, dir)
		})
	}
}

// After a crash at any step, the directory still restores, and the next save leaves one ring.
func TestSaveSurvivesCrashAtEveryStep(t *testing.T) {
	c := newCluster(t, "cluster", "kept")
	c.Schedule = nil
	file, dir := c.dump(), c.copyRing()
	c.create("later")
	first := takeFiles(t, dir, recordFile(c.Dir, east))
	var crashes []func()
	c.BeforeStep = func(string) error {
		crashes = append(crashes, takeFiles(t, dir, recordFile(c.Dir, east)))
		return nil
	}
	must(t, c.CopyRing(t.Context(), dir))
	c.BeforeStep = nil
	for _, putBack := range append(crashes, first) {
		putBack()
		wantLost(t, file, dir)
		must(t, c.CopyRing(t.Context(), dir))
		wantTopLevelLinked(t, dir)
	}
}

// takeFiles returns a function that resets the files at or below paths to their current contents.
func takeFiles(t *testing.T, paths ...string) (putBack func()) {
	files := storedIn(t, paths...)
	return func() {
		for _, path := range paths {
			must(t, os.RemoveAll(path))
		}
		for path, text := range files {
			writeFile(t, path, []byte(text))
		}
	}
}

// failAt makes every step with the given name fail.
func (c *testCluster) failAt(name string) {
	c.BeforeStep = func(step string) error {
		if step == name {
			return errors.New("disk full")
		}
		return nil
	}
}

func TestFailedSaveLeavesNothing(t *testing.T) {
	c := newCluster(t, "cluster")
	dir := c.copyRing()
	record := readFile(t, recordFile(c.Dir, east))
	c.failAt("write ring")
	wantError(t, c.CopyRing(t.Context(), dir), "disk full", dir)
	wantTopLevelLinked(t, dir)
	if got := readFile(t, recordFile(c.Dir, east)); !slices.Equal(got, record) {
		t.Errorf("the record has grown to %s", got)
	}
}

// TestRingStaysOwn does things to a ring directory or a schedule that must not keep a save from replacing its ring.
func TestRingStaysOwn(t *testing.T) {
	save := func(c *testCluster, dir string) { must(c.t, c.CopyRing(c.t.Context(), dir)) }
	for name, change := range map[string]func(c *testCluster, dir string){
		"moved away and back": func(c *testCluster, dir string) {
			must(c.t, os.Rename(dir, dir+".moved"))
			save(c, dir+".moved")
			must(c.t, os.Rename(dir+".moved", dir))
		},
		"two disks take turns": func(c *testCluster, dir string) {
			must(c.t, os.Rename(dir, dir+".first"))
			save(c, dir)
			c.log.want(c.t, "are gone")
			must(c.t, os.RemoveAll(dir))
			must(c.t, os.Rename(dir+".first", dir))
		},
		"a first schedule": func(c *testCluster, _ string) { c.schedule(c.t.TempDir(), c.t.TempDir()) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "kept")
			c.Schedule = nil
			dir := c.copyRing()
			change(c, dir)
			c.create("later")
			save(c, dir)
			wantTopLevelLinked(t, dir)
			c.log.want(t)
		})
	}
}

// A root key provider reaches the cluster's own ring with the next save, but no inherited one.
func TestReportCountsUnlockedRings(t *testing.T) {
	m, r := newManager(t)
	dir := m.scheduledRingDir()
	must(t, m.CopyRing(t.Context(), dir))
	r.replaceRing(t, east)
	must(t, m.CopyRing(t.Context(), dir))
	r.lock = unknownLock(t)
	must(t, m.CopyRing(t.Context(), dir))
	paths, err := filepath.Glob(filepath.Join(dir, generationsDir, "*"))
	if must(t, err); len(paths) != 2 || locked(paths[0]) == locked(paths[1]) {
		t.Errorf("want one locked and one unlocked ring in %q", paths)
	}
	cluster := clusterOf(t, m)
	for provider, want := range map[string]int{"": 0, "passphrase": 1} {
		cluster.RootKey = provider
		if got := (Catalog{m.Dir}).Report(cluster).UnlockedRings; got != want {
			t.Errorf("with the provider %q, %d rings are reported as unlocked, want %d", provider, got, want)
		}
	}
}

func TestSaveKeepsRingThatDecryptsMore(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	dir := c.copyRing()
	leaf := c.view().NextLeaf() - 1
	c.fake.ring.Destroy(leaf, leaf) // although the state still has the key
	for range 2 {
		must(t, c.CopyRing(t.Context(), dir))
	}
	wantLost(t, c.dump(), dir)
	wantPlan(t, c, false, "delete key ring of cluster key")
}

func TestTopLevelRestoresLastBackup(t *testing.T) {
	c := newCluster(t, "cluster", "first")
	dir, safe := t.TempDir(), t.TempDir()
	first := c.manual(dir)
	before := storedIn(t, filepath.Join(dir, generationsDir))
	c.recoverFrom(first.File, dir)
	c.create("second")
	second := c.manual(dir)
	for _, name := range []string{rootFile, keystoreFile} {
		writeFile(t, filepath.Join(safe, name), readFile(t, filepath.Join(dir, name)))
	}
	wantLost(t, second.File, safe)
	wantUnchanged(t, before)
	c.log.want(t)

	flat := storedIn(t, safe)
	c.manual(safe)
	wantUnchanged(t, flat)
	c.log.want(t, "the top level of "+safe)
}

// Regions of one cluster can be told to use the same directory.
func TestSaveLeavesOtherRegionsAlone(t *testing.T) {
	c := newCluster(t, "cluster")
	other, _ := newManagerOf(t, "cluster", west)
	dir := c.scheduledRingDir()
	must(t, other.CopyRing(t.Context(), dir))
	theirs := storedIn(t, onlyCopy(t, dir))
	must(t, c.CopyRing(t.Context(), dir))
	wantUnchanged(t, theirs)
}

// A node applies a deletion some time before it saves its key ring.
func TestNewRingLacksDeletedKey(t *testing.T) {
	c := newCluster(t, "cluster", "kept", "deleted")
	file := c.dump()
	saved, err := c.fake.Ring()
	must(t, err)
	c.deleteKey("deleted")
	c.fake.ring = saved
	wantLost(t, file, c.copyRing(), "deleted")
}

func TestDeletedKeyStaysUntilItsBackupsExpire(t *testing.T) {
	for name, manual := range map[string]bool{"scheduled": false, "manual": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "cluster", "kept", "deleted")
				file, rings := c.dump(), c.Schedule.Keyring
				c.backUp()
				if manual {
					c.manual("")
				}
				time.Sleep(40 * time.Minute)
				c.backUp()
				c.deleteKey("deleted")
				time.Sleep(40 * time.Minute)
				c.backUp() // the first backup expires, but the second has the key too
				wantLost(t, file, rings)
				wantInherited(t, c.Manager, fileCounts{})

				time.Sleep(40 * time.Minute)
				c.backUp()
				if manual {
					wantLost(t, file, rings)
					prune(t, c, false, "delete key ring of cluster deleted")
				}
				wantLost(t, file, rings, "deleted")
				wantTopLevelLinked(t, c.scheduledRingDir())
			})
		})
	}
}

func TestRingDoesNotExpireWhileBackupDiskIsUnmounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "deleted")
		file := c.dump()
		c.backUp()
		c.deleteKey("deleted")
		must(t, os.Rename(c.Schedule.To, c.Schedule.To+".disk"))
		time.Sleep(2 * time.Hour)
		c.backUp()
		wantLost(t, file, c.Schedule.Keyring)
	})
}

func TestBackupWritesNothingIntoPurgedDirectory(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.BeforeStep = func(step string) error {
		if step == "write ring" {
			must(t, os.RemoveAll(string(c.Dir)))
			must(t, os.Mkdir(string(c.Dir), 0o700))
		}
		return nil
	}
	_, err := c.BackupTo(t.Context(), t.TempDir(), "")
	must(t, err)
	if left, _ := os.ReadDir(string(c.Dir)); len(left) > 0 {
		t.Errorf("the purged directory has %v", left)
	}
}
