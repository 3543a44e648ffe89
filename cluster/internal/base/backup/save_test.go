package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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

// wantBecause requires that rings key rings are inherited, for a reason that contains the text.
func wantBecause(t *testing.T, c *testCluster, rings int, text string) {
	t.Helper()
	got := Catalog{c.Dir}.Report(clusterOf(t, c.Manager))
	if len(got.InheritedRings) != rings || !strings.Contains(got.InheritedBecause, text) {
		t.Errorf("got %+v, want %d key rings that are inherited because of %q", got, rings, text)
	}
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

// Each case fails exactly one condition for replacing a ring. The cluster that it returns lacks a key of the
// backup, which no history that descends from the backup has deleted.
func TestSaveReplacesOnlyAnAncestor(t *testing.T) {
	for name, tc := range map[string]struct {
		diverge func(c *testCluster, dir string) (next *testCluster, backup string)
		because string
		rings   int
	}{
		"the log lacks the position": {func(c *testCluster, dir string) (*testCluster, string) {
			state := c.fake.state
			ring, err := c.fake.Ring()
			must(c.t, err)
			c.create("late")
			backup := c.manual(dir).File
			c.start(state, ring) // the nodes are rolled back, but not the record
			c.create("other", "another")
			c.deleteKey("other")
			return c, backup
		}, "a history that us-east-1 does not have", 1},
		"another life": {func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			editCluster(c.t, c.Manager, func(f *layout.Cluster) { f.Regions[0].Life = 2 })
			c.deleteKey("first")
			return c, backup
		}, "before a recovery", 1},
		"another generation": {func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			c.fake.replaceRing(c.t, east)
			return c, backup
		}, "a history that us-east-1 does not have", 1},
		"a clone's twin saved it": {func(c *testCluster, dir string) (*testCluster, string) {
			clone := c.clone()
			backup := c.manual(dir).File // at a position that both have
			clone.deleteKey("first")
			return clone, backup
		}, "another copy", 1},
		"a copy": {func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			drill := c.copy()
			drill.deleteKey("first")
			return drill, backup
		}, "another copy", 1},
		"a recovery that lost key material": {func(c *testCluster, dir string) (*testCluster, string) {
			backup := c.manual(dir).File
			c.deleteKey("first")
			shredded := c.t.TempDir()
			saveRing(c.t, shredded, c.fake.ring, nil)
			c.recoverFrom(backup, shredded)
			return c, backup
		}, "before a recovery", 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "kept", "first")
			c.Schedule = nil
			dir := c.copyRing()
			next, backup := tc.diverge(c, dir)
			before := storedIn(t, dir)
			next.poll(new(Shredder))
			must(t, next.CopyRing(t.Context(), dir))
			wantUnchanged(t, before)
			wantLost(t, backup, dir)
			wantBecause(t, next, tc.rings, tc.because)
		})
	}
}

// After a crash at any step, the directory still restores, and the next save leaves one shredded ring.
func TestSaveSurvivesCrashAtEveryStep(t *testing.T) {
	c := newCluster(t, "cluster", "kept", "deleted")
	c.Schedule = nil
	file, dir := c.dump(), c.copyRing()
	c.deleteKey("deleted")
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
		restored, _, err := tryRestore(t, file, NewRings(t.Context(), []string{dir}), "drill")
		if must(t, err); slices.Contains(keyNames(restored.Survey.LostKeys), "kept") {
			t.Error("a crash has lost a key")
		}
		c.poll(new(Shredder))
		wantLost(t, file, dir, "deleted")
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

// TestRingStaysOwn does things to a ring directory or a schedule that must not stop the shredding.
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
			c.create("deleted") // which the ring does not list
			file := c.dump()
			c.deleteKey("deleted")
			c.poll(new(Shredder))
			wantLost(t, file, dir, "deleted")
			wantBecause(t, c, 0, "")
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
	wantBecause(t, c, 1, "may have keys")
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
