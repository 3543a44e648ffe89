package backup

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// wantPlan requires that a prune lists the given changes, and that planning changes no file. Each
// change is an action, the file's cluster and the lost keys.
func wantPlan(t *testing.T, c *testCluster, all bool, want ...string) *PrunePlan {
	t.Helper()
	var before map[string]string
	if c.Schedule != nil {
		before = storedFiles(t, c.Manager)
	}
	plan, err := c.PlanPrune(t.Context(), all)
	must(t, err)
	wantUnchanged(t, before)
	var got []string
	for _, l := range plan.Losses {
		got = append(got, strings.Join(append([]string{l.Action, "of", l.ClusterID}, keyNames(l.Keys)...), " "))
		if !slices.IsSorted(l.Keys) || !exists(l.Path) || l.Region != east {
			t.Errorf("the prune lists %+v, want sorted keys and an existing file of %s", l, east)
		}
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the prune lists %q, want %q", got, want)
	}
	return plan
}

func prune(t *testing.T, c *testCluster, all bool, want ...string) {
	t.Helper()
	must(t, wantPlan(t, c, all, want...).Apply(t.Context()))
}

type fileCounts struct{ backups, rings int }

func wantInherited(t *testing.T, m *Manager, want fileCounts) {
	t.Helper()
	got := Catalog{m.Dir}.Report(clusterOf(t, m))
	if got.InheritedBackups != want.backups || len(got.InheritedRings) != want.rings {
		t.Errorf("got %+v, want %d inherited backups and %d key rings", got, want.backups, want.rings)
	}
}

// TestPruneExpiresAncestorsFiles shares the directories with an unrelated cluster, which
// owns the top level of the ring directory.
func TestPruneExpiresAncestorsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original, unrelated := newCluster(t, "original", "kept", "deleted"), newCluster(t, "unrelated", "theirs")
		unrelated.Schedule = original.Schedule
		rings := original.Schedule.Keyring
		unrelated.backUp()
		theirs := storedFiles(t, unrelated.Manager)
		first := original.backUp()
		original.create("late1", "late2", "late3", "late4")
		second := original.backUp()

		c := original.restore("restored", first, rings)
		c.create("new") // has the same leaf as late1
		c.deleteKey("deleted")
		wantPlan(t, c, false)
		// Without a backup of its own, the Region can list the changes, but not make them.
		err := wantPlan(t, c, true, "delete backup of original deleted kept",
			"delete backup of original deleted kept late1 late2 late3 late4",
			"delete key ring of original deleted kept late1 late2 late3 late4").Apply(t.Context())
		wantError(t, err, "no backup of its own")
		if !errors.As(err, new(UsageError)) {
			t.Errorf("%v is not a usage error", err)
		}

		own := c.backUp()
		wantInherited(t, c.Manager, fileCounts{backups: 2, rings: 1})
		wantLost(t, second, rings)
		wantPlan(t, c, false)

		changes := []string{
			"delete backup of original deleted",
			"delete backup of original deleted late1 late2 late3 late4",
			"delete key ring of original deleted late1 late2 late3 late4",
		}
		wantPlan(t, c, true, changes...)
		time.Sleep(2 * time.Hour)
		plan := wantPlan(t, c, false, changes...)
		for range 2 { // the second time, another prune has removed the files
			must(t, plan.Apply(t.Context()))
		}
		wantInherited(t, c.Manager, fileCounts{})
		if exists(first) || exists(second) || hasGeneration(t, c.Manager, original.fake.ring.Generation()) {
			t.Error("a backup or the key ring of the ancestor is left")
		}
		wantLost(t, own, rings)
		wantUnchanged(t, theirs)
		c.log.want(t)
	})
}

func TestPruneKeepsRingThatABackupNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "original", "key")
		rings := original.Schedule.Keyring
		c := original.restore("restored", original.backUp(), rings)
		time.Sleep(2 * time.Hour)
		original.Schedule.Keyring = ""
		recent := original.backUp()
		c.backUp()
		wantPlan(t, c, false)

		must(t, original.CopyRing(t.Context(), c.scheduledRingDir())) // for a manual backup
		time.Sleep(2 * time.Hour)
		prune(t, c, false, "delete backup of original")
		if exists(recent) {
			t.Errorf("%s was kept", recent)
		}
		wantLost(t, original.dump(), rings)
	})
}

// TestPruneOfFlatRing uses a ring directory without generations or an index, as earlier releases wrote
// it. The backups show which keys it decrypts.
func TestPruneOfFlatRing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original, rings := newCluster(t, "original", "deleted", "kept"), t.TempDir()
		saveRing(t, rings, original.fake.ring, nil)
		file := original.dump()
		c := original.restore("restored", file, rings)
		c.deleteKey("deleted")
		wantPlan(t, c, false)
		wantInherited(t, c.Manager, fileCounts{rings: 1})

		c.backUp()
		prune(t, c, true, "delete key ring of original deleted")
		wantInherited(t, c.Manager, fileCounts{})
		_, _, err := tryRestore(t, file, NewRings(t.Context(), []string{rings}), "drill")
		wantError(t, err, "is needed")
	})
}

// TestPruneLeavesOwnAndUnrelatedRings has only key rings that are not inherited, or do not open.
func TestPruneLeavesOwnAndUnrelatedRings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "original", "kept", "deleted")
		c := original.restore("restored", original.dump(), original.nodeDir())
		wantInherited(t, c.Manager, fileCounts{}) // a node's directory is never pruned
		c.backUp()
		c.deleteKey("deleted")
		wantInherited(t, c.Manager, fileCounts{})
		wantPlan(t, c, true, "delete key ring of restored deleted")

		// The operator must learn of an inherited key ring that does not open, but not of another's.
		unrelated := newCluster(t, "unrelated")
		for _, tc := range []struct {
			writer    *testCluster
			remove    []string
			inherited int
		}{
			{original, nil, 1},
			{original, []string{generationsDir}, 1},
			{original, []string{generationsDir + "/*", keystoreFile}, 0},
			{unrelated, nil, 0},
			{unrelated, []string{generationsDir}, 0},
		} {
			must(t, os.RemoveAll(c.Schedule.Keyring))
			c.Schedule.Keyring = t.TempDir()
			tc.writer.fake.lock = unknownLock(t)
			must(t, tc.writer.CopyRing(t.Context(), c.scheduledRingDir()))
			for _, pattern := range tc.remove {
				paths, err := filepath.Glob(filepath.Join(c.scheduledRingDir(), pattern))
				must(t, err)
				must(t, os.RemoveAll(paths[0]))
			}
			wantInherited(t, c.Manager, fileCounts{rings: tc.inherited})
			wantPlan(t, c, true)
			c.log.want(t, append([]string{"cannot be found"}, slices.Repeat([]string{"cannot open the key ring"}, tc.inherited)...)...)
		}
	})
}

func TestPruneDeletesDamagedButNotManualBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "key")
		c.backUp()
		// Neither file is in the ledger, as after an upgrade.
		damaged := filepath.Join(c.Schedule.To, east+".19990101T000000Z")
		writeFile(t, damaged, c.fake.state[:len(c.fake.state)-1])
		manual, err := c.Backup(t.Context(), filepath.Join(c.Schedule.To, east+".19990102T000000Z"), "")
		must(t, err)
		prune(t, c, true, "delete backup of cluster")
		if exists(damaged) || !exists(manual.File) {
			t.Errorf("damaged backup kept: %t, manual backup kept: %t", exists(damaged), exists(manual.File))
		}
	})
}

// The other Regions' scheduled backups are in the same place, but not in this Region's ledger.
func TestPruneLeavesOtherRegionsAlone(t *testing.T) {
	c := newCluster(t, "cluster")
	writeFile(t, filepath.Join(c.Schedule.To, west+".19990101T000000Z"), emptyState(t, "cluster", west))
	c.backUp()
	wantInherited(t, c.Manager, fileCounts{})
	wantPlan(t, c, true)
}

// downgrade gives the key rings in dir the manifests of an earlier release, and removes the record.
func (c *testCluster) downgrade(dir string) {
	rings, err := savedRings(dir)
	must(c.t, err)
	for _, s := range rings {
		s.Owner, s.Covering = "", false
		text, err := json.Marshal(s.manifest)
		must(c.t, err)
		writeFile(c.t, s.file(manifestFile), text)
		must(c.t, os.Remove(s.file(indexKeysFile)))
	}
	must(c.t, os.Remove(recordFile(c.Dir, east)))
}

// After an upgrade, the old ring derives even the keys that are created later, until one prune.
func TestPruneReplacesRingOfEarlierRelease(t *testing.T) {
	for name, flat := range map[string]bool{"with a manifest": false, "flat": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "kept")
			c.Schedule = nil
			dir := c.copyRing()
			c.downgrade(dir)
			if flat {
				must(t, os.RemoveAll(filepath.Join(dir, generationsDir)))
			}
			c.create("first", "second")
			file := c.dump()
			c.deleteKey("first")
			wantLost(t, file, dir)
			wantInherited(t, c.Manager, fileCounts{rings: 1})

			plan := wantPlan(t, c, false, "delete key ring of cluster")
			if must(t, plan.Apply(t.Context())); !plan.Losses[0].Incomplete {
				t.Error("the prune claims to know every backup that needs the old ring")
			}
			wantInherited(t, c.Manager, fileCounts{})
			wantTopLevelLinked(t, dir)
			wantLost(t, file, dir, "first")
		})
	}
}

// A copy replaces its original's ring only where it has saved one itself.
func TestPruneInCopyListsWhatItWillDestroy(t *testing.T) {
	original := newCluster(t, "cluster", "kept", "pending", "deleted")
	original.Schedule = nil
	original.createImported("reimported")
	file, dir := original.dump(), original.copyRing()
	c := original.copy()
	c.deleteKey("deleted")
	c.scheduleDeletion("pending", 7)
	c.deleteMaterial("reimported")
	c.importMaterial("reimported", 0)
	wantPlan(t, c, false)
	must(t, c.CopyRing(t.Context(), dir))
	plan := wantPlan(t, c, false, "delete key ring of cluster deleted reimported")
	if must(t, plan.Apply(t.Context())); plan.Losses[0].Incomplete {
		t.Error("the list is marked incomplete, although no backup is ahead of the ring")
	}
	wantLost(t, file, dir, "deleted", "reimported")
}

// The index of an earlier release has no key IDs, so they must come from a backup.
func TestPruneNamesEveryKeyThatItLoses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "lost")
		file := c.manual("").File
		old := onlyCopy(t, c.scheduledRingDir())
		c.recoverEmpty()
		c.backUp()
		const loss = "delete key ring of cluster lost"
		must(t, os.Rename(file, file+".moved"))
		wantPlan(t, c, true, loss)

		must(t, os.Remove(filepath.Join(old, indexKeysFile)))
		c.log = nil
		prune(t, c, true)
		c.log.want(t, old+" is kept")
		wantLost(t, file+".moved", c.Schedule.Keyring)

		must(t, os.Rename(file+".moved", file))
		wantPlan(t, c, true, loss)
	})
}

func TestPruneKeepsManualBackup(t *testing.T) {
	for name, disturb := range map[string]func(c *testCluster){
		"the schedule reaches it through a link": func(c *testCluster) {
			link := filepath.Join(c.t.TempDir(), "link")
			must(c.t, os.Symlink(c.Schedule.To, link))
			c.Schedule.To = link
		},
		"its disk was not mounted for one backup": func(c *testCluster) {
			must(c.t, os.Rename(c.Schedule.To, c.Schedule.To+".disk"))
			c.backUp()
			must(c.t, os.RemoveAll(c.Schedule.To))
			must(c.t, os.Rename(c.Schedule.To+".disk", c.Schedule.To))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "cluster", "key")
				_, err := c.BackupTo(t.Context(), c.Schedule.To, "")
				must(t, err)
				time.Sleep(time.Second)
				disturb(c)
				plan, err := c.PlanPrune(t.Context(), true)
				if must(t, err); len(plan.Losses) > 0 {
					t.Errorf("the prune lists %+v", plan.Losses)
				}
			})
		})
	}
}

// A sealed backup pins no ring, but after an empty recovery only the old one opens it.
func TestPruneKeepsRingThatOpensSealedBackup(t *testing.T) {
	for _, seals := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, "cluster")
			c.backUp()
			if seals {
				c.failAt("write manifest")
				c.manual("")
				c.BeforeStep = nil
			}
			c.recoverEmpty()
			time.Sleep(2 * time.Hour)
			c.backUp()
			if seals {
				wantPlan(t, c, false)
			} else {
				prune(t, c, false, "delete key ring of cluster")
				wantTopLevelLinked(t, c.scheduledRingDir())
			}
		})
	}
}

func TestInventoryKnowsOwners(t *testing.T) {
	const account = "111122223333"
	held, credential := materialID{1}, materialID{2}
	member := family.MemberState{
		State: family.PendingReplicaDeletion, Held: []family.MaterialID{held},
		Imports: []family.Import{{ID: held, Scoped: true}}, // two accounts can import the same material under one key ID
	}
	store := keyengine.CustomStore{Credential: keyengine.NewMaterial{ID: credential}}
	state, owners := new(inventory), map[materialID]material{}
	must(t, state.add([]byte("f/"+account+"/held"), canonical.Marshal(member), owners))
	must(t, state.add([]byte("s/"+account+"/cks-1"), canonical.Marshal(store), owners))
	want := map[materialID]material{
		keyengine.ScopedSecretID(account, held): {key: keyengine.Ref{Account: account, KeyID: "held"}, expiring: true},
		credential:                              {key: keyengine.Ref{Account: account, KeyID: "cks-1"}},
	}
	if !maps.Equal(owners, want) {
		t.Errorf("got %v, want %v", owners, want)
	}
}

func TestPruneWarnsOfOfflineRingDir(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	dir := c.copyRing()
	var log messages
	c.Logf = log.logf
	wantPlan(t, c, false)
	log.want(t)

	must(t, os.Rename(dir, filepath.Join(t.TempDir(), "unmounted")))
	wantPlan(t, c, false)
	log.want(t, dir+" cannot be found")
}

// The first prune after an upgrade must not need a new backup: the Region has one, and its key ring.
func TestPruneAfterUpgradeAcceptsEarlierBackup(t *testing.T) {
	original := newCluster(t, "original", "kept")
	rings := original.Schedule.Keyring
	c := original.restore("restored", original.backUp(), rings)
	c.create("new")
	own := c.backUp()
	c.downgrade(filepath.Join(rings, east))

	plan, err := c.PlanPrune(t.Context(), true)
	must(t, err)
	for _, loss := range plan.Losses {
		if len(loss.Keys) > 0 {
			t.Errorf("the prune lists lost keys: %+v", loss)
		}
	}
	must(t, plan.Apply(t.Context()))
	wantInherited(t, c.Manager, fileCounts{})
	wantLost(t, own, rings)
}

// After a recovery has lost one account's import, another's identical one gets the same material ID.
func TestPruneTellsAccountsApart(t *testing.T) {
	const first, second = "111111111111", "222222222222"
	c := newCluster(t, "cluster")
	c.Schedule = nil
	c.account = first
	c.createImported("common")
	dir, early := t.TempDir(), c.dump()
	c.createImported("shared")
	c.manual(dir)
	inherited := onlyCopy(t, dir)
	c.recoverFrom(early, dir)
	c.account = second
	c.createImported("shared")
	c.manual(dir)
	wantAccount := func(plan *PrunePlan, want string) {
		t.Helper()
		if got := plan.Losses[0].Accounts[keyIDs["shared"]]; !slices.Equal(got, []string{want}) {
			t.Errorf("the prune lists the accounts %q, want %s", got, want)
		}
	}
	wantAccount(wantPlan(t, c, true, "delete key ring of cluster shared"), first)

	must(t, os.Remove(filepath.Join(inherited, indexKeysFile))) // as an earlier release saved it
	wantAccount(wantPlan(t, c, true, "delete key ring of cluster shared"), first)
}
