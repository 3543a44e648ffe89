package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// schedule stores a schedule in cluster.json, as `meridian up` does. An empty place turns it off.
func (c *testCluster) schedule(to, rings string) {
	must(c.t, Claim(c.Dir, c.Logf))
	c.Schedule = nil
	if to != "" {
		c.Schedule = &layout.Backups{To: to, Keyring: rings, Keep: time.Hour.Milliseconds()}
	}
	editCluster(c.t, c.Manager, func(cluster *layout.Cluster) { cluster.Backups = c.Schedule })
}

// scheduledCluster returns a cluster whose schedule is in cluster.json from the start.
func scheduledCluster(t *testing.T, keys ...string) *testCluster {
	c := newCluster(t, "cluster", keys...)
	editCluster(t, c.Manager, func(cluster *layout.Cluster) { cluster.Backups = c.Schedule })
	return c
}

// copy starts a copy of the data directory.
func (c *testCluster) copy() *testCluster {
	twin := stoppedCluster(c.t, c.fake.clusterID)
	twin.Dir = layout.Dir(filepath.Join(c.t.TempDir(), "copy"))
	must(c.t, os.CopyFS(string(twin.Dir), os.DirFS(string(c.Dir))))
	twin.clock = c.clock
	twin.Schedule = nil
	if c.Schedule != nil {
		twin.Schedule = new(*c.Schedule)
	}
	ring, err := c.fake.Ring()
	must(c.t, err)
	twin.start(c.fake.state, ring)
	return twin
}

func wantAdoptable(t *testing.T, c *testCluster, want string) {
	t.Helper()
	if got := (Catalog{c.Dir}).Report(clusterOf(t, c.Manager)).Adoptable; got != want {
		t.Errorf("the reason to adopt is %q, want %q", got, want)
	}
}

// TestWhichDirectoryStaysTheOwner moves the data directory in different ways, and then deletes a key.
func TestWhichDirectoryStaysTheOwner(t *testing.T) {
	sizetest.Slow(t)
	copyTo := func(t *testing.T, from, to string) string {
		must(t, os.CopyFS(to, os.DirFS(from)))
		return to
	}
	editRecord := func(t *testing.T, dir string, edit func(*succession)) {
		var s succession
		must(t, layout.ReadFile(successionFile(layout.Dir(dir)), &s))
		edit(&s)
		must(t, layout.WriteFile(successionFile(layout.Dir(dir)), s, 0o644))
	}
	for name, tc := range map[string]struct {
		move  func(t *testing.T, dir, free string) string
		owner bool
	}{
		"renamed": {owner: true, move: func(t *testing.T, dir, free string) string {
			must(t, os.Rename(dir, free))
			return free
		}},
		"renamed, with a copy at its path": {owner: true, move: func(t *testing.T, dir, free string) string {
			must(t, os.Rename(dir, free))
			copyTo(t, free, dir)
			return free
		}},
		"reached by a second path": {owner: true, move: func(t *testing.T, dir, free string) string {
			must(t, os.Symlink(dir, free))
			return free
		}},
		"from a release without owner IDs": {owner: true, move: func(t *testing.T, dir, free string) string {
			must(t, os.Remove(successionFile(layout.Dir(dir))))
			must(t, os.Remove(markDir(layout.Dir(dir))))
			return copyTo(t, dir, free)
		}},
		"copied": {move: copyTo},
		"copied without empty directories": {move: func(t *testing.T, dir, free string) string {
			must(t, os.Remove(markDir(layout.Dir(copyTo(t, dir, free)))))
			return free
		}},
		"copied to the original's path": {move: func(t *testing.T, dir, free string) string {
			must(t, os.Rename(dir, free))
			return copyTo(t, free, dir)
		}},
		"copied to a reused inode": {move: func(t *testing.T, dir, _ string) string {
			editRecord(t, dir, func(s *succession) {
				s.Mark.Created /= 2
				s.Mark.Changed /= 2
			})
			return dir
		}},
		"a snapshot beside the original": {move: func(t *testing.T, dir, free string) string {
			s := tenure{Path: dir}
			var err error
			s.Mark, err = readMark(layout.Dir(dir))
			must(t, err)
			// A test cannot give two directories the same mark, so this checks the second condition alone.
			if !s.existsElsewhere(layout.Dir(copyTo(t, dir, free))) || s.existsElsewhere(layout.Dir(dir)) {
				t.Error("the original is not told from its snapshot")
			}
			return free
		}},
		"with a damaged record": {move: func(t *testing.T, dir, _ string) string {
			writeFile(t, successionFile(layout.Dir(dir)), []byte("{"))
			return dir
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := scheduledCluster(t, "kept", "deleted")
				file, manual := c.backUp(), c.copyRing()
				before := storedIn(t, c.Schedule.To, c.Schedule.Keyring, manual)
				c.Dir = layout.Dir(tc.move(t, string(c.Dir), filepath.Join(t.TempDir(), "free")))
				c.deleteKey("deleted")
				must(t, Claim(c.Dir, c.Logf))
				if tc.owner {
					wantAdoptable(t, c, "")
				} else {
					wantAdoptable(t, c, becauseCopied)
					c.log.want(t, "is a copy")
					must(t, c.CopyRing(t.Context(), manual))
				}
				time.Sleep(2 * time.Hour)
				c.backUp()
				if !tc.owner {
					wantUnchanged(t, before)
				} else if exists(file) {
					t.Errorf("%s has not expired", file)
				}
			})
		})
	}
}

func TestMarkWithoutCreationTime(t *testing.T) {
	for _, tc := range []struct {
		a, b mark
		same bool
	}{
		{mark{1, 2, 3}, mark{1, 2, 4}, true}, // after a chown
		{mark{1, 2, 3}, mark{1, 4, 3}, false},
		{mark{1, 2, 3}, mark{4, 2, 3}, false},
		{mark{1, 2, 3}, mark{1, 0, 3}, true},
		{mark{1, 0, 3}, mark{1, 0, 4}, false},
		{mark{1, 0, 3}, mark{4, 0, 3}, false},
	} {
		if tc.a.matches(tc.b) != tc.same {
			t.Errorf("%v matches %v: want %t", tc.a, tc.b, tc.same)
		}
	}
}

func TestCopiesShareRingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := scheduledCluster(t, "a", "b", "c", "both")
		file, rings := original.backUp(), original.Schedule.Keyring
		twin := original.copy()
		for _, key := range []string{"a", "b", "both"} {
			original.deleteKey(key)
		}
		twin.deleteKey("c")
		twin.deleteKey("both")
		twins := twin.backUp()
		wantLost(t, file, rings)

		time.Sleep(time.Second)
		newest, err := Catalog{original.Dir}.NewestUsable(t.Context(), clusterOf(t, original.Manager), east)
		if must(t, err); newest.File != file {
			t.Errorf("the original would recover from %s, want %s and not the copy's %s", newest.File, file, twins)
		}
	})
}

func TestAdoption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := scheduledCluster(t, "kept", "earlier", "later")
		file, manual := original.backUp(), original.copyRing()
		c := original.copy()
		must(t, Claim(c.Dir, c.Logf))
		c.deleteKey("earlier")
		c.backUp()
		wantInherited(t, c.Manager, fileCounts{backups: 1, rings: 2})
		_, err := Catalog{c.Dir}.Adopt(false)
		wantError(t, err, string(original.Dir), "--force")

		must(t, os.RemoveAll(string(original.Dir)))
		backups, err := Catalog{c.Dir}.Adopt(false)
		if must(t, err); backups != 1 {
			t.Errorf("adopted %d backups, want 1", backups)
		}
		wantInherited(t, c.Manager, fileCounts{rings: 2})
		wantLost(t, file, manual)
		wantLost(t, file, c.Schedule.Keyring)

		// A copy does not inherit the adoption.
		second := c.copy()
		before := storedIn(t, c.Schedule.To, c.Schedule.Keyring, manual)
		second.deleteKey("later")
		time.Sleep(2 * time.Hour)
		second.backUp()
		wantUnchanged(t, before)
		c.backUp()
		if exists(file) {
			t.Errorf("the adopted %s has not expired", file)
		}
	})
}

// TestChangeOfLocations stands for a cloned machine, whose data directory looks like the original's.
func TestChangeOfLocations(t *testing.T) {
	for name, tc := range map[string]struct{ newPlace, newRings, off bool }{
		"both":               {newPlace: true, newRings: true},
		"only the backups":   {newPlace: true},
		"only the key rings": {newRings: true},
		"turned off":         {off: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := scheduledCluster(t, "kept", "first", "second")
				file, manual, former := c.backUp(), c.copyRing(), *c.Schedule
				before := storedIn(t, former.To, former.Keyring, manual)
				to, rings := former.To, former.Keyring
				if tc.newPlace {
					to = t.TempDir()
				}
				if tc.newRings {
					rings = t.TempDir()
				}
				if tc.off {
					to = ""
				}
				c.schedule(to, rings)
				c.deleteKey("first")
				if !tc.off {
					time.Sleep(time.Second)
					c.backUp()
				}
				wantUnchanged(t, before)

				// Neither naming a directory nor returning to the locations loses a key.
				must(t, c.CopyRing(t.Context(), manual))
				c.schedule(former.To, former.Keyring)
				c.deleteKey("second")
				wantUnchanged(t, before)
				time.Sleep(2 * time.Hour)
				c.backUp()
				if exists(file) {
					t.Errorf("%s has not expired at the schedule's place", file)
				}
			})
		})
	}
}

// After a copy, both data directories give the next leaf to a key of their own.
func TestPruneInCopySparesOriginalsLaterKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := scheduledCluster(t, "shared")
		original.backUp()
		c := original.copy()
		original.create("theirs")
		time.Sleep(time.Second)
		file := original.backUp()
		c.create("ours")
		c.deleteKey("ours")
		c.deleteKey("shared")
		c.backUp()
		prune(t, c, false)
		wantLost(t, file, original.Schedule.Keyring)
	})
}

// A copy has the original's schedule, so both can choose the same name for a backup.
func TestFailedBackupDoesNotOwnItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := scheduledCluster(t, "a")
		twin := original.copy()
		errCrash := errors.New("crash")
		var twins string
		original.BeforeStep = func(step string) error {
			if step != "write backup" {
				return nil
			}
			twins = twin.backUp()
			return errCrash
		}
		if _, err := original.RunScheduled(t.Context(), ""); !errors.Is(err, errCrash) {
			t.Fatalf("got %v, want the injected crash", err)
		}
		original.BeforeStep = nil

		time.Sleep(2 * time.Hour)
		original.backUp()
		if !exists(twins) {
			t.Error("the original expired the copy's backup")
		}
	})
}
