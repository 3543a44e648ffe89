package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
)

// manual makes a manual backup, with ringDir as its --keyring.
func (c *testCluster) manual(ringDir string) Info {
	c.t.Helper()
	info, err := c.Backup(c.t.Context(), filepath.Join(c.t.TempDir(), "manual"), ringDir)
	must(c.t, err)
	return info
}

func (c *testCluster) report() Report { return Catalog{c.Dir}.Report(clusterOf(c.t, c.Manager)) }

// A backup without --keyring must survive a clone from before it, which replaces the ring that it knows.
func TestBackupWithoutKeyringSurvivesOlderClone(t *testing.T) {
	for name, offline := range map[string]bool{"covered": false, "sealed": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "first")
			c.Schedule = nil
			dir := c.copyRing()
			clone := c.clone()
			c.create("late")
			if offline {
				must(t, os.Rename(dir, dir+".disk"))
				must(t, os.Mkdir(dir, 0o700)) // the mount point
			}
			b := c.manual("")
			if offline {
				c.log.want(t, "is sealed", "none that fits can be read")
				must(t, os.Remove(dir))
				must(t, os.Rename(dir+".disk", dir))
			} else {
				c.log.want(t, "restores with the key ring in "+dir)
			}
			if b.Sealed() != offline || b.Keyring != dir {
				t.Errorf("sealed is %t, and the directory is %s", b.Sealed(), b.Keyring)
			}
			clone.create("other") // has the leaf of "late"
			clone.deleteKey("other")
			must(t, clone.CopyRing(t.Context(), dir))
			wantLost(t, b.File, dir)
		})
	}
}

func TestBackupAfterRecoveryIsSealed(t *testing.T) {
	c := newCluster(t, "cluster", "first")
	c.Schedule = nil
	dir := t.TempDir()
	c.recoverFrom(c.manual(dir).File, dir)
	c.create("second")
	before := storedIn(t, dir)
	sealed := c.manual("")
	c.log.want(t, "is sealed")
	wantUnchanged(t, before)
	wantLost(t, sealed.File, dir)

	// It has no keys that were created later, and opens with the ring of a cluster that was restored from it.
	c.create("third")
	rings, err := NewRings(t.Context(), []string{dir}).candidates(sealed)
	must(t, err)
	if leaf := c.view().NextLeaf() - 1; rings[0].ring.HasLeaf(leaf) {
		t.Error("the sealed backup carries the wrapping key of a later key")
	}
	c.Schedule = new(layout.Backups)
	restored := c.restore("restored", sealed.File, dir)
	restored.create("fourth")
	wantLost(t, sealed.File, restored.nodeDir())

	c.recoverEmpty()
	_, _, err = tryRestore(t, sealed.File, NewRings(t.Context(), []string{c.nodeDir()}), "drill")
	if !errors.Is(err, rebirth.ErrWrongRing) {
		t.Errorf("with an unrelated key ring: %v", err)
	}
}

func TestBackupWarnsIfNothingRestoresIt(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	wantWarning := func(warns bool, text string) {
		t.Helper()
		if b := c.manual(""); b.Sealed() || (len(c.report().UnsavedRings) == 1) != warns {
			t.Errorf("sealed is %t, and the report is %+v", b.Sealed(), c.report())
		}
		c.log.want(t, text)
	}
	const warning = "cannot be restored without the key ring"
	wantWarning(true, warning)
	exportRing(t, c.Manager)
	wantWarning(false, "has exported")
	c.recoverFrom(c.dump(), c.nodeDir())
	wantWarning(true, warning)
	c.copyRing()
	wantWarning(false, "restores with")
	c.recoverEmpty()
	wantWarning(true, warning)
}

// Only the directory that the Region last saved to decides, or a deleted one would seal every backup.
func TestBackupSavesInLastDirectory(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	deleted, last := c.copyRing(), c.copyRing()
	must(t, os.RemoveAll(deleted))
	old := onlyCopy(t, last)
	b := c.manual("")
	if b.Sealed() {
		t.Error("the backup is sealed, want it to use a key ring directory")
	}
	if b.Keyring != last {
		t.Errorf("key ring directory = %q, want %q", b.Keyring, last)
	}
	if exists(deleted) {
		t.Errorf("the deleted directory %s was created again", deleted)
	}
	if exists(old) {
		t.Errorf("the old key ring %s was not replaced", old)
	}
}

func TestFirstBackupAfterUpgradeIsNotSealed(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	dir := c.copyRing()
	c.downgrade(dir)
	before := storedIn(t, dir)
	for range 2 {
		if b := c.manual(""); b.Sealed() || b.Keyring != dir {
			t.Errorf("sealed is %t, and the directory is %q", b.Sealed(), b.Keyring)
		}
	}
	wantUnchanged(t, before)
	wantInherited(t, c.Manager, fileCounts{rings: 1})
}

func TestBackupGetsItsNameOnlyOnceCovered(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.backUp()
	c.failAt("write ring")
	c.Schedule.To = t.TempDir()
	_, err := c.RunScheduled(t.Context(), "")
	wantError(t, err, "copy the key ring", "disk full")
	_, err = c.Backup(t.Context(), filepath.Join(c.Schedule.To, "manual"), t.TempDir())
	wantError(t, err, "copy the key ring", "disk full")
	if left := storedIn(t, c.Schedule.To); len(left) > 0 {
		t.Errorf("%d files were left", len(left))
	}
}

func TestBackupWarnsOfEmptyMountPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "key")
		c.backUp()
		c.copyRing() // the schedule's directory is no longer the last one
		c.log.want(t)
		dir := c.Schedule.Keyring
		must(t, os.Rename(dir, dir+".disk"))
		must(t, os.Mkdir(dir, 0o700))
		file := c.backUp()
		c.log.want(t, "is not mounted")
		wantLost(t, file, dir) // the directory may really have been emptied, so the backup still needs a ring there
	})
}

// Two accounts can import the same material under one key ID. One's deletion must not erase the other's copy.
func TestAccountsWithOneKeyIDKeepTheirOwnMaterial(t *testing.T) {
	const first, second = "111111111111", "222222222222"
	for _, deleter := range []string{first, second} {
		t.Run(deleter, func(t *testing.T) {
			c := newCluster(t, "cluster")
			c.Schedule = nil
			for _, c.account = range []string{first, second} {
				c.createImported("shared")
			}
			dir := t.TempDir()
			inherited := c.manual(dir)
			c.recoverFrom(inherited.File, dir)
			c.create("other")
			sealed := c.manual("")
			covered := c.manual(dir)
			c.account = deleter
			c.deleteMaterial("shared")
			c.manual(dir)
			plan, err := c.PlanPrune(t.Context(), false)
			must(t, err)
			must(t, plan.Apply(t.Context()))

			deleted := []string{"arn:aws:kms:" + east + ":" + deleter + ":key/" + keyIDs["shared"]}
			for file, want := range map[string][]string{inherited.File: nil, covered.File: deleted, sealed.File: nil} {
				restored, _, err := tryRestore(t, file, NewRings(t.Context(), []string{dir}), "drill")
				must(t, err)
				if !slices.Equal(restored.Survey.LostKeys, want) {
					t.Errorf("%s loses %q, want %q", file, restored.Survey.LostKeys, want)
				}
			}
		})
	}
}

// unreadableRing is a Region as a command without the passphrase of its root key sees it.
type unreadableRing struct{ Region }

func (unreadableRing) Ring() (*keyring.Ring, error) { return nil, errors.New("a secret is needed") }

func TestBackupWithoutRootKeyNamesSavedRing(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.Schedule = nil
	dir := c.copyRing()
	c.create("later")
	c.Region = unreadableRing{c.Region}
	b := c.manual("")
	c.log.want(t, "depends on the one that was saved earlier in "+dir, "not verified")
	wantLost(t, b.File, dir)
}

func TestRingCountsAsSavedOnlyForBackupsThatItDecrypts(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	wantUnsaved := func(want bool) {
		t.Helper()
		if got := c.report().UnsavedRings; (len(got) > 0) != want {
			t.Errorf("the unsaved key rings are %q", got)
		}
	}
	for range 2 { // the schedule's directory has no key ring, and then one from before a recovery
		wantUnsaved(false)
		c.Region = unreadableRing{c.fake}
		c.manual("")
		c.log.want(t, "a secret is needed", "cannot be restored", "not verified")
		wantUnsaved(true)

		c.Region = c.fake
		reader, writer := io.Pipe()
		must(t, reader.Close())
		wantError(t, c.ExportRing(t.Context(), writer), "closed pipe")
		wantUnsaved(true)
		file := c.manual(c.scheduledRingDir()).File
		wantUnsaved(false)
		c.recoverFrom(file, c.Schedule.Keyring)
	}
}

func TestReportOfEmptyMountPointLasts(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	dir := c.copyRing()
	wantMissing := func(want ...string) {
		t.Helper()
		if got := c.report().MissingRings; !slices.Equal(got, want) {
			t.Errorf("key rings are missing in %q, want %q", got, want)
		}
	}
	wantMissing()
	must(t, os.Rename(dir, dir+".disk"))
	for range 3 {
		wantMissing(dir)
		c.manual(dir)
	}
	must(t, os.RemoveAll(dir))
	must(t, os.Rename(dir+".disk", dir))
	wantMissing()

	must(t, os.RemoveAll(dir)) // for good
	c.manual(dir)
	must(t, os.Remove(filepath.Join(dir, missingFile)))
	c.manual(dir)
	wantMissing()
}

func TestIgnoreInGitKeepsTheUsersPatterns(t *testing.T) {
	dir := t.TempDir()
	path := writeFile(t, filepath.Join(dir, ".gitignore"), []byte("/bin"))
	for range 2 {
		if err := ignoreInGit(dir); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := os.ReadFile(path); string(got) != "/bin\n"+ignoredInGit {
		t.Errorf(".gitignore has %q, want /bin and then the key ring's files, once", got)
	}
}
