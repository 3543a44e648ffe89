package backup

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// setFreeSpace makes the disk report the given sizes in turn, and then the last one.
func setFreeSpace(t *testing.T, sizes ...int64) {
	actual := freeSpace
	t.Cleanup(func() { freeSpace = actual })
	var calls atomic.Int64
	freeSpace = func(string) (int64, bool) { return sizes[min(int(calls.Add(1)), len(sizes))-1], true }
}

func TestTrialLeavesSpaceForNodes(t *testing.T) {
	for name, sizes := range map[string][]int64{
		"too little from the start": {minReserve + 1, 1 << 40},
		"the disk fills up":         {1 << 40, 1 << 40, minReserve},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "cluster", "key")
			setFreeSpace(t, sizes...)
			manual, err := c.Backup(t.Context(), filepath.Join(t.TempDir(), "manual"), "")
			must(t, err)
			c.log.want(t, "was not verified by a trial restore", "restores with")
			wantLost(t, manual.File, c.Schedule.Keyring)

			setFreeSpace(t, sizes...)
			_, err = c.RunScheduled(t.Context(), "")
			wantError(t, err, "no space left", "MiB in "+string(c.Dir))
			left, err := filepath.Glob(filepath.Join(string(c.Dir), ".trial-*"))
			if must(t, err); len(left) > 0 || len(storedIn(t, c.Schedule.To)) > 0 {
				t.Errorf("the failed backup left %q and %d backups", left, len(storedIn(t, c.Schedule.To)))
			}
		})
	}
}

func TestInterruptedTrialKeepsManualBackup(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.BeforeStep = func(step string) error {
		if step == "trial restore" {
			cancel()
		}
		return nil
	}
	info, err := c.Backup(ctx, filepath.Join(t.TempDir(), "manual"), "")
	must(t, err)
	c.log.want(t, "context canceled", "restores with")
	wantLost(t, info.File, c.Schedule.Keyring)
}

func TestPruneNeedsBackupThatRestores(t *testing.T) {
	for name, tc := range map[string]struct {
		spoil func(c *testCluster, own string)
		want  string
	}{
		"the key ring is gone": {func(c *testCluster, _ string) {
			must(c.t, os.RemoveAll(c.Schedule.Keyring))
		}, "has not saved its key ring"},
		"the backup is damaged": {func(c *testCluster, own string) { must(c.t, os.Truncate(own, 500)) }, "damaged"},
		"the backup is gone":    {func(c *testCluster, own string) { must(c.t, os.Remove(own)) }, "no such file"},
		"the key ring is of another life": {func(c *testCluster, _ string) {
			must(c.t, os.RemoveAll(c.Schedule.Keyring))
			c.recoverEmpty()
			c.copyRing()
		}, "wrong key ring"},
		"no space": {func(c *testCluster, _ string) { setFreeSpace(c.t, 0) }, "cannot run"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				original := newCluster(t, "original", "key")
				c := original.restore("restored", original.backUp(), original.Schedule.Keyring)
				c.Schedule.Keyring = t.TempDir()
				own := c.backUp()
				wantPlan(t, c, true, "delete backup of original", "delete key ring of original")
				tc.spoil(c, own)
				plan, err := c.PlanPrune(t.Context(), true)
				must(t, err)
				before := storedIn(t, original.Schedule.To, original.Schedule.Keyring)
				wantError(t, plan.Apply(t.Context()), tc.want)
				wantUnchanged(t, before)
			})
		})
	}
}

// A backup without a key ring directory of its own has saved the ring again, so that lists its keys.
func TestPruneListsKeysOfLaterBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		original := newCluster(t, "original", "kept")
		c := original.restore("restored", original.backUp(), original.Schedule.Keyring)
		original.create("late")
		original.Schedule.Keyring = ""
		time.Sleep(time.Second)
		original.backUp()
		c.backUp()
		plan := wantPlan(t, c, true,
			"delete backup of original", "delete backup of original late", "delete key ring of original late")
		if plan.Losses[1].Incomplete || !plan.Losses[2].Incomplete {
			t.Errorf("the prune lists %+v, want only the key ring's keys as incomplete", plan.Losses)
		}
	})
}

func TestInterruptedTrialDoesNotSetBackupAside(t *testing.T) {
	c := newCluster(t, "cluster", "key")
	c.BeforeStep = func(step string) error {
		if step == "trial restore" {
			return context.DeadlineExceeded
		}
		return nil
	}
	_, err := c.RunScheduled(t.Context(), "")
	wantError(t, err, "did not finish")
	wantLost(t, selectOne(t, c.Manager, c.Schedule.To), c.Schedule.Keyring)
}
