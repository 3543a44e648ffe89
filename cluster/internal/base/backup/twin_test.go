package backup

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/sizetest"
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

// replacement starts a copy of the data directory that knows that it is one.
func (c *testCluster) replacement() *testCluster {
	must(c.t, Claim(c.Dir, c.Logf))
	editCluster(c.t, c.Manager, func(f *layout.Cluster) { f.ClockOffsetSeconds = int64(c.clock / time.Second) })
	next := c.copy()
	must(c.t, Claim(next.Dir, next.Logf))
	next.advance(time.Second)
	return next
}

func (c *testCluster) adopt() (rings int) {
	must(c.t, c.CheckForTwin(c.t.Context()))
	_, rings, err := Catalog{c.Dir}.Adopt(true)
	must(c.t, err)
	return rings
}

// backUpLater is backUp under a new name.
func (c *testCluster) backUpLater() string {
	time.Sleep(time.Second)
	return c.backUp()
}

// downgrade gives the key ring copies in dirs the manifests of release 9a707b2e, which keeps no record.
func downgrade(t *testing.T, dirs ...string) {
	for _, dir := range dirs {
		copies, _, err := readCopies(dir)
		must(t, err)
		for _, c := range copies {
			c.Write = ""
			text, err := json.Marshal(c.manifest)
			must(t, err)
			writeFile(t, c.file(manifestFile), text)
		}
	}
}

// wantBecause requires that rings key rings are inherited, for a reason that contains the text.
func wantBecause(t *testing.T, c *testCluster, rings int, text string) {
	t.Helper()
	got := Catalog{c.Dir}.Inherited(clusterOf(t, c.Manager))
	if got.Rings != rings || !strings.Contains(got.Because, text) {
		t.Errorf("got %+v, want %d key rings that are inherited because of %q", got, rings, text)
	}
}

const (
	notLastWritten = "is not what this data directory last wrote"
	otherHistory   = "of a history that us-east-1 does not have"
)

// TestCloneSparesWhatItsTwinHasWritten keeps the original running after it was cloned. Any file that it
// writes where the clone can read it must protect its keys in every ring directory.
func TestCloneSparesWhatItsTwinHasWritten(t *testing.T) {
	for name, tc := range map[string]struct {
		scheduledRings bool
		write          func(c *testCluster, manual string)
		because        string
	}{
		"a key ring": {true, func(c *testCluster, _ string) {
			must(c.t, c.CopyRing(c.t.Context(), c.scheduledRingDir()))
		}, notLastWritten},
		"a key ring under an earlier release": {true, func(c *testCluster, _ string) {
			must(c.t, c.CopyRing(c.t.Context(), c.scheduledRingDir()))
			downgrade(c.t, c.scheduledRingDir())
		}, otherHistory},
		"a scheduled backup": {false, func(c *testCluster, _ string) { c.backUpLater() }, otherHistory},
		"a manual backup at the schedule's place": {false, func(c *testCluster, _ string) {
			writeFile(c.t, filepath.Join(c.Schedule.To, "before-upgrade"), c.fake.state)
		}, otherHistory},
		"a manual backup under the same name": {false, func(c *testCluster, manual string) {
			writeFile(c.t, manual, c.fake.state)
		}, otherHistory},
		"a backup after a recovery": {false, func(c *testCluster, _ string) {
			c.recoverFrom(c.dump(), c.nodeDir())
			c.backUpLater()
		}, otherHistory},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				original := newCluster(t, "cluster", "shared", "deleted")
				if !tc.scheduledRings {
					original.Schedule.Keyring = ""
				}
				editCluster(t, original.Manager, func(f *layout.Cluster) { f.Backups = original.Schedule })
				original.backUp()
				manual, err := original.Backup(t.Context(), filepath.Join(t.TempDir(), "manual"))
				must(t, err)
				rings := original.copyRing()
				c := original.clone()
				original.create("theirs")
				later := original.dump()
				tc.write(original, manual.File)
				before := storedIn(t, rings)

				c.create("ours")
				c.deleteKey("ours")
				c.poll(new(Shredder))
				c.log.want(t, tc.because)
				if c.adopt() != 0 {
					t.Error("the clone has adopted a key ring")
				}
				must(t, c.CopyRing(t.Context(), rings))
				own := c.backUpLater()
				wantUnchanged(t, before)
				wantLost(t, later, rings)
				wantLost(t, own, rings)

				// The clone's own copy is shredded, so only the inherited one is left to a prune.
				c.deleteKey("deleted")
				c.poll(new(Shredder))
				wantUnchanged(t, before)
				plan, err := c.PlanPrune(t.Context(), false)
				must(t, err)
				wantBecause(t, c, len(plan.Losses), tc.because)
				must(t, plan.Apply(t.Context()))
				wantLost(t, own, rings, "deleted")
				c.log.want(t)
			})
		})
	}
}

// Two clones go on with the same locations. Each must settle on a copy of its own, even if one is idle.
func TestLiveClonesSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := scheduledCluster(t, "shared")
		busy.backUp()
		idle, dir := busy.clone(), busy.scheduledRingDir()
		var counts []int
		for i := range 5 {
			busy.create(strings.Repeat("k", i+1))
			file := busy.backUpLater()
			idle.backUpLater()
			wantLost(t, file, dir)
			copies, _, err := readCopies(dir)
			must(t, err)
			counts = append(counts, len(copies))
		}
		if counts[4] != counts[1] || counts[4] > 3 {
			t.Errorf("the numbers of key ring copies were %d", counts)
		}

		// A clone of the clone is news again.
		third := busy.clone()
		third.Schedule.Keyring = ""
		third.create("third")
		file := third.backUpLater()
		busy.create("fourth")
		busy.deleteKey("fourth")
		busy.log = nil
		busy.poll(new(Shredder))
		busy.log.want(t, otherHistory)
		wantLost(t, file, dir)
	})
}

// A backup without a key ring copy depends on the last one, which a twin may shred before or after it.
func TestBackupReplacesRingThatTwinMayChange(t *testing.T) {
	for name, twinIsFirst := range map[string]bool{"clone": true, "copy": false} {
		t.Run(name, func(t *testing.T) {
			twin := newCluster(t, "cluster", "shared")
			twin.Schedule = nil
			rings := twin.copyRing()
			shred := func() {
				twin.create("theirs")
				twin.deleteKey("theirs")
				twin.poll(new(Shredder))
			}
			c := twin.replacement()
			if twinIsFirst {
				c = twin.clone()
				shred()
			}
			c.create("ours")
			info, err := c.Backup(t.Context(), filepath.Join(t.TempDir(), "manual"))
			must(t, err)
			if !twinIsFirst {
				shred()
			}
			wantLost(t, info.File, rings)

			before := storedIn(t, rings)
			_, err = c.Backup(t.Context(), filepath.Join(t.TempDir(), "manual"))
			must(t, err)
			wantUnchanged(t, before)
		})
	}
}

// A clone that recovers before it looks has only its earlier life to give up.
func TestTwinOfEarlierLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "cluster", "shared")
		original.Schedule.Keyring = ""
		rings := original.copyRing()
		c := original.clone()
		original.create("theirs")
		file := original.backUp()
		c.create("ours")
		c.recoverFrom(c.dump(), rings)
		c.deleteKey("ours")
		must(t, c.CopyRing(t.Context(), rings))
		wantLost(t, file, rings)
		wantBecause(t, c, 2, otherHistory) // including the old node directory
	})
}

// Only the nodes go back, so the record matches. A node that lags looks the same until there is a leader.
func TestRolledBackNodesKeepLaterRing(t *testing.T) {
	c := newCluster(t, "cluster", "early")
	state := c.fake.state
	ring, err := c.fake.Ring()
	must(t, err)
	c.create("late")
	later, dir := c.dump(), c.copyRing()
	before := storedIn(t, dir)

	c.start(state, ring)
	c.fake.leaderless = true
	wantError(t, c.CopyRing(t.Context(), dir), "start the missing nodes")
	c.copyRing()
	wantBecause(t, c, 0, "")
	c.fake.leaderless = false
	c.create("other", "another") // the log is now longer than it was
	must(t, c.CopyRing(t.Context(), dir))
	wantBecause(t, c, 2, otherHistory)
	wantUnchanged(t, before)
	wantLost(t, later, dir)
}

// TestCrashKeepsRingOwn crashes a save at every step. The next poll must still shred the copy.
func TestCrashKeepsRingOwn(t *testing.T) {
	sizetest.Slow(t)
	for name, adopted := range map[string]bool{"own": false, "adopted": true} {
		t.Run(name, func(t *testing.T) {
			for crashAt := 1; crashSave(t, adopted, crashAt); crashAt++ {
			}
		})
	}
}

// crashSave reports false if the save has fewer steps than crashAt.
func crashSave(t *testing.T, adopted bool, crashAt int) (crashed bool) {
	c := newCluster(t, "cluster", "deleted")
	c.Schedule = nil
	dir, leaf := c.copyRing(), slices.Collect(c.view().Leaves())[0]
	if adopted {
		c = c.replacement()
		c.adopt()
	}
	c.deleteKey("deleted")
	errCrash, steps := errors.New("crash"), 0
	c.BeforeStep = func(string) error {
		steps++
		if steps >= crashAt {
			return errCrash
		}
		return nil
	}
	if err := c.CopyRing(t.Context(), dir); !errors.Is(err, errCrash) {
		must(t, err)
		return false
	}
	c.BeforeStep = nil
	c.poll(new(Shredder))
	wantBecause(t, c, 0, "")
	for path := range storedIn(t, dir) {
		if filepath.Base(path) != keystoreFile {
			continue
		}
		ring, _, err := openRing(t.Context(), filepath.Dir(path))
		if must(t, err); ring.HasLeaf(leaf) {
			t.Errorf("after a crash at step %d, %s is not shredded", crashAt, path)
		}
	}
	return true
}

// TestRingStaysOwn does things to a ring directory or its record that are no sign of a twin.
func TestRingStaysOwn(t *testing.T) {
	save := func(c *testCluster, dir string) { must(c.t, c.CopyRing(c.t.Context(), dir)) }
	for name, change := range map[string]func(c *testCluster, dir string){
		"upgrade": func(c *testCluster, dir string) {
			downgrade(c.t, dir)
			must(c.t, os.Remove(recordFile(c.Dir, east)))
		},
		"rollback to an earlier release": func(c *testCluster, dir string) {
			recorded := readFile(c.t, recordFile(c.Dir, east))
			c.create("meanwhile")
			save(c, dir)
			downgrade(c.t, dir)
			writeFile(c.t, recordFile(c.Dir, east), recorded)
		},
		"moved away and back": func(c *testCluster, dir string) {
			must(c.t, os.Rename(dir, dir+".moved"))
			save(c, dir+".moved")
			must(c.t, os.Rename(dir+".moved", dir))
		},
		"copied": func(c *testCluster, dir string) {
			for path, text := range storedIn(c.t, dir) {
				writeFile(c.t, strings.Replace(path, dir, dir+".copy", 1), []byte(text))
			}
			save(c, dir+".copy")
		},
		"two disks take turns": func(c *testCluster, dir string) {
			must(c.t, os.Rename(dir, dir+".first"))
			save(c, dir)
			save(c, dir)
			must(c.t, os.RemoveAll(dir))
			must(c.t, os.Rename(dir+".first", dir))
		},
		"a first schedule": func(c *testCluster, _ string) { c.schedule(c.t.TempDir(), c.t.TempDir()) },
		"a first key ring directory": func(c *testCluster, _ string) {
			c.schedule(c.t.TempDir(), "")
			c.schedule(c.Schedule.To, c.t.TempDir())
		},
		"a first schedule under release 9a707b2e": func(c *testCluster, _ string) {
			_, err := updateSuccession(c.Dir, func(s *succession, _ *layout.Cluster) error {
				s.renew()
				return nil
			})
			must(c.t, err)
			c.schedule(c.t.TempDir(), c.t.TempDir())
		},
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

// A modified ring is no sign of a twin, so the other directories are still shredded.
func TestModifiedRingAloneIsInherited(t *testing.T) {
	c := newCluster(t, "cluster", "kept", "deleted")
	file, modified, intact := c.dump(), c.copyRing(), c.copyRing()
	saveRing(t, onlyCopy(t, modified), c.fake.ring, nil)
	before := storedIn(t, modified)
	c.deleteKey("deleted")
	for range 2 {
		must(t, c.CopyRing(t.Context(), modified))
	}
	c.poll(new(Shredder))
	c.log.want(t, "was modified")
	wantUnchanged(t, before)
	wantLost(t, file, modified)
	wantLost(t, file, intact, "deleted")

	prune(t, c, false, "shred key ring of cluster deleted")
	wantLost(t, file, modified, "deleted")
	wantBecause(t, c, 1, "was modified")
}

// The original went on, but wrote nothing that its replacement can see.
func TestAdoptedRingLosesOnlyWhatItLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "cluster", "listed", "cancelled")
		original.Schedule = nil
		original.createImported("imported")
		original.createImported("extended")
		original.importMaterial("extended", day)
		rings := original.copyRing()
		original.scheduleDeletion("cancelled", 7)
		c := original.replacement()
		original.call("CancelKeyDeletion", fields{"KeyId": keyIDs["cancelled"]})
		original.importMaterial("extended", 0)
		original.create("theirs")
		later, before := original.dump(), storedIn(t, rings)

		if adopted := c.adopt(); adopted != 1 {
			t.Fatalf("adopted %d key rings, want 1", adopted)
		}
		c.create("ours")
		own := c.dump()
		c.deleteKey("ours") // and the keys that were due
		must(t, c.CopyRing(t.Context(), rings))
		wantUnchanged(t, before)

		c.deleteKey("listed")
		c.deleteMaterial("imported")
		c.poll(new(Shredder))
		wantLost(t, later, rings, "imported", "listed")
		if got := (Catalog{c.Dir}).Inherited(clusterOf(t, c.Manager)); got != (Inheritance{AdoptedRings: 1}) {
			t.Errorf("got %+v, want one adopted key ring", got)
		}

		// A change of locations does not turn it into one that naming its directory takes back.
		c.schedule(t.TempDir(), t.TempDir())
		c.schedule(t.TempDir(), t.TempDir())
		must(t, c.CopyRing(t.Context(), rings))
		wantLost(t, later, rings, "imported", "listed")

		c.adopt()
		c.poll(new(Shredder))
		wantLost(t, later, rings, "imported", "listed")
		prune(t, c, false, "shred key ring of cluster cancelled extended ours")
		wantLost(t, own, rings, "cancelled", "extended", "imported", "listed", "ours")
	})
}

func TestAdoptedRingExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := scheduledCluster(t, "kept")
		original.backUp()
		c := original.replacement()
		c.adopt()
		c.create("later")
		time.Sleep(50 * time.Minute)
		file := c.backUp()
		c.deleteKey("later")
		c.backUpLater()
		wantLost(t, file, c.Schedule.Keyring)

		time.Sleep(20 * time.Minute)
		c.backUp()
		wantLost(t, file, c.Schedule.Keyring, "later")
		onlyCopy(t, c.scheduledRingDir())
	})
}

// A clone with new locations takes a key ring directory back by naming it, unless the original's backups show.
func TestNamingDirectoryLooksAtFormerPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "cluster", "shared")
		original.schedule(t.TempDir(), "")
		rings := original.copyRing()
		c := original.clone()
		c.schedule(t.TempDir(), t.TempDir())
		c.backUp()
		original.create("theirs")
		file := original.backUp()
		c.create("ours")
		c.deleteKey("ours")
		must(t, c.CopyRing(t.Context(), rings))
		wantLost(t, file, rings)
		wantBecause(t, c, 1, otherHistory)
	})
}

// After a rollback, release 9a707b2e must take adopted and diverged predecessors for plain copies.
func TestPredecessorsInEarlierRelease(t *testing.T) {
	for _, p := range []predecessor{{Diverged: "why"}, {Copied: true, Diverged: "why"}, {Copied: true, Adopted: true}} {
		text, err := json.Marshal(p)
		must(t, err)
		var earlier struct{ Copied, Adopted bool }
		var again predecessor
		must(t, errors.Join(json.Unmarshal(text, &earlier), json.Unmarshal(text, &again)))
		if !earlier.Copied || earlier.Adopted || again != p {
			t.Errorf("%s reads as %+v, and in the earlier release as %+v", text, again, earlier)
		}
	}
	var p predecessor
	if must(t, json.Unmarshal([]byte(`{"copied": true, "adopted": true}`), &p)); !p.Adopted {
		t.Error("an adoption of the earlier release is lost")
	}
}

// A reset replaces the log and the key ring, but keeps the cluster ID and the life.
func TestResetIsNoTwin(t *testing.T) {
	for name, inherited := range map[string]int{"this release": 0, "an earlier release": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := scheduledCluster(t, "old")
				c.backUp()
				earlier := c.backUpLater()
				c.fake.replaceRing(t, east)
				c.start(emptyState(t, "cluster", east), c.fake.ring)
				c.create("deleted")
				file := c.backUpLater()
				if inherited > 0 {
					downgrade(t, c.scheduledRingDir())
					must(t, os.Remove(recordFile(c.Dir, east)))
				}
				c.deleteKey("deleted")
				c.poll(new(Shredder))
				wantLost(t, earlier, c.Schedule.Keyring)
				wantLost(t, file, c.Schedule.Keyring, "deleted")
				wantBecause(t, c, inherited, "")
			})
		})
	}
}

// A prune must not shred by leaf what a backup in its sight shows to be a twin's key.
func TestPruneSparesKeysInTwinsBackup(t *testing.T) {
	original := scheduledCluster(t, "shared")
	original.backUp()
	c := original.clone()
	original.create("theirs")
	file := writeFile(t, filepath.Join(c.Schedule.To, "manual"), original.fake.state)
	c.create("ours")
	c.deleteKey("ours")
	c.deleteKey("shared")
	prune(t, c, false, "shred key ring of cluster shared")
	wantLost(t, file, c.Schedule.Keyring, "shared")
}
