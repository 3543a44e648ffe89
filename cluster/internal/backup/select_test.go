package backup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// choicesIn returns the first file of each choice that a restore from dir offers, or else the one that it takes.
func choicesIn(t *testing.T, dir, rings string) (files []string) {
	t.Helper()
	chosen, _, err := NewRings(t.Context(), []string{rings}).Select(dir, Selection{Logf: t.Logf})
	ambiguous, ok := errors.AsType[*AmbiguousError](err)
	if !ok {
		must(t, err)
		return []string{chosen[0].File}
	}
	for _, c := range ambiguous.choices {
		files = append(files, c.files[0])
	}
	return files
}

// wantChoices requires that a restore from the schedule's place offers the given files, and that a recovery of c takes
// the first.
func wantChoices(t *testing.T, c *testCluster, want ...string) {
	t.Helper()
	got := choicesIn(t, c.Schedule.To, c.Schedule.Keyring)
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("a restore offers %q, want %q", got, want)
	}
	s := Selection{Region: east, Catalog: &Catalog{c.Dir}, Logf: t.Logf}
	chosen, _, err := NewRings(t.Context(), []string{c.Schedule.Keyring}).Select(c.Schedule.To, s)
	if must(t, err); chosen[0].File != want[0] {
		t.Errorf("a recovery takes %s, want %s", chosen[0].File, want[0])
	}
}

func TestRestoreDoesNotGuess(t *testing.T) {
	for name, other := range map[string]func(c *testCluster, file string) *testCluster{
		"a drill":                       func(c *testCluster, file string) *testCluster { return c.restore("drill", file, c.Schedule.Keyring) },
		"a copy that continues the log": func(c *testCluster, _ string) *testCluster { return c.copy() },
		"a clone that has diverged": func(c *testCluster, _ string) *testCluster {
			clone := c.clone()
			c.create("only in the original")
			return clone
		},
		"an empty cluster": func(c *testCluster, _ string) *testCluster {
			empty := newCluster(c.t, "empty")
			empty.Schedule = c.Schedule
			return empty
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := scheduledCluster(t, "key")
				second := other(c, c.backUp())
				own := c.backUp()
				second.create("theirs")
				wantChoices(t, c, own, second.backUp())
			})
		})
	}
}

func TestRestoreFollowsOneHistory(t *testing.T) {
	for name, change := range map[string]func(c *testCluster, file string){
		"a recovery from the last backup": func(c *testCluster, file string) { c.recoverFrom(file, c.Schedule.Keyring) },
		"the schedule was off for a time": func(c *testCluster, _ string) {
			former := *c.Schedule
			c.schedule("", "")
			c.schedule(former.To, former.Keyring)
		},
		"a copy continues a backup without a writer": func(c *testCluster, file string) {
			writeFile(c.t, file, c.fake.state)
			c.Dir = c.copy().Dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := scheduledCluster(t, "key")
				change(c, c.backUp())
				c.create("later")
				wantChoices(t, c, c.backUp())
			})
		})
	}
}

// The catalog outranks the files' times, which a copy resets.
func TestRecoveryTakesLastManualBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "a", "b", "c")
		before, after := filepath.Join(c.Schedule.To, "before"), filepath.Join(c.Schedule.To, "after")
		for i, file := range []string{before, after} {
			_, err := c.Backup(t.Context(), file, "")
			must(t, err)
			must(t, os.Chtimes(file, time.Time{}, time.Unix(int64(9-i), 0)))
			c.reset()
		}
		wantChoices(t, c, after, before)
	})
}

func TestUnreadableOlderFileIsNotIgnored(t *testing.T) {
	m, _ := newManager(t)
	must(t, m.CopyRing(t.Context(), m.scheduledRingDir()))
	const older, newer = east + ".20200101T000000Z", east + ".20200102T000000Z"
	state := emptyState(t, "cluster", east)
	s3, prefix := newBucket(t, map[string][]byte{older: state, newer: state})
	denyReads(s3, older)
	_, _, err := NewRings(t.Context(), []string{m.Schedule.Keyring}).Select(prefix, Selection{Logf: t.Logf})
	wantError(t, err, older, "cannot be read", "\n  "+prefix+"/"+newer)
}

func TestRingThatDoesNotOpenStopsRestoreThatLosesKeys(t *testing.T) {
	c := newCluster(t, "cluster", "deleted")
	c.fake.lock = unknownLock(t)
	dir := t.TempDir()
	file := c.manual(dir).File
	c.fake.lock = nil
	c.deleteKey("deleted")
	c.manual(dir)
	rings := NewRings(t.Context(), []string{dir})
	_, _, err := tryRestore(t, file, rings, "drill")
	wantError(t, err, "cannot be opened", "--partial", keyIDs["deleted"])
	rings.Partial = true
	_, _, err = tryRestore(t, file, rings, "drill")
	must(t, err)
}
