package backup

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// rewind returns a function that restarts the node as it is now.
func (c *testCluster) rewind() func() {
	state := c.fake.state
	ring, err := c.fake.Ring()
	must(c.t, err)
	return func() { c.start(state, ring) }
}

// reset starts a new log with a new key ring in the same life, as `meridian reset` does.
func (c *testCluster) reset() { c.resetAt(time.Now()) }

// resetAt is like reset, but also sets Region time.
func (c *testCluster) resetAt(at time.Time) {
	c.clock = time.Until(at)
	c.fake.replaceRing(c.t, east)
	editCluster(c.t, c.Manager, func(cluster *layout.Cluster) { cluster.Regions[0].SigningKey = c.fake.ring.Public().Signing })
	c.start(emptyState(c.t, c.fake.clusterID, east), c.fake.ring)
}

func TestShorterLogNeitherOutranksNorExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "early")
		lag := c.rewind()
		c.create("middle")
		c.backUp()
		c.create("late")
		complete, catchUp := c.backUp(), c.rewind()
		lag()
		time.Sleep(time.Minute)
		stale := c.backUp()
		time.Sleep(2 * time.Hour)
		c.backUp()
		c.log.want(t, "does not expire", complete+" does not expire")
		if got := selectOne(t, c.Manager, c.Schedule.To); got != complete || exists(stale) {
			t.Errorf("selected %s, want %s; the expired stale backup exists: %t", got, complete, exists(stale))
		}
		wantUsable(t, c.Manager, complete, c.scheduledRingDir())
		prune(t, c, false)
		wantLost(t, complete, c.Schedule.Keyring)

		catchUp()
		c.backUp()
		if exists(complete) {
			t.Error("a backup with the same log has not expired the old one")
		}
		wantInherited(t, c.Manager, fileCounts{})
	})
}

// The old backup has the higher position and the later Region time, so only the logs tell the histories apart.
func TestNewHistoryOutranksAndExpires(t *testing.T) {
	for _, event := range []string{"recovery", "reset", "rollback"} {
		t.Run(event, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, "cluster", "early")
				early, rollBack := c.dump(), c.rewind()
				c.advance(day)
				c.create("a", "b", "c", "d", "e", "f")
				old := c.backUp()
				time.Sleep(time.Minute)
				c.clock = 0
				switch event {
				case "recovery":
					c.recoverFrom(early, c.nodeDir())
				case "reset":
					c.reset()
				case "rollback":
					rollBack()
				}
				c.create("new")
				newest := c.backUp()
				wantChoices(t, c, newest, old)
				wantUsable(t, c.Manager, newest, c.scheduledRingDir())
				time.Sleep(2 * time.Hour)
				c.backUp()
				if exists(old) {
					t.Error("the old backup has not expired")
				}
			})
		})
	}
}

// With a fixed clock and fixed IDs, the two histories differ only in their key material.
func TestResetThatRepeatsLogOutranks(t *testing.T) {
	for name, recreated := range map[string][]string{"a common key": {"a"}, "no common key": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				c := newCluster(t, "cluster", "a", "b")
				c.backUp()
				c.create("c")
				old := c.backUp()
				c.resetAt(start)
				c.create(recreated...)
				newest := c.backUp()
				wantChoices(t, c, newest, old)
				wantUsable(t, c.Manager, newest, c.scheduledRingDir())
			})
		})
	}
}

func TestResetDoesNotPromoteLaggingBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "cluster", "a", "b", "c")
		old := c.backUp()
		c.reset()
		lag := c.rewind()
		c.create("a")
		complete := c.backUp()
		lag()
		c.backUp()
		wantChoices(t, c, complete, old)
	})
}

func TestArchivedPositionNeedsNoArchive(t *testing.T) {
	state := &inventory{info: Info{Seq: 9, Life: 2, firstAt: 100, retainedAt: 300}}
	state.archived.Seq = 8
	for b, want := range map[Info]bool{
		{Seq: 0, Life: 1}:                            true,
		{Seq: 8, Life: 2, firstAt: 100}:              true,
		{Seq: 3, Life: 1, firstAt: 100}:              true,  // the node has been down since the recovery
		{Seq: 3, Life: 3, firstAt: 100}:              false, // after a recovery
		{Seq: 3, Life: 1, firstAt: 200}:              false, // after a reset
		{Seq: 3, Life: 1, firstAt: 100, lastAt: 301}: false, // in a clone
	} {
		if got := state.hasLastRecordOf(b); got != want {
			t.Errorf("passesThrough(%+v) = %t", b, got)
		}
	}
}

func TestScheduledBackupsDoNotDisplaceManualOne(t *testing.T) {
	for _, to := range []string{"/backups", "s3://bucket/prefix"} {
		manual := layout.Backup{File: to + "/complete"}
		earlier := []layout.Backup{manual}
		for i := range maxEarlier {
			b := layout.Backup{File: fmt.Sprintf("%s/%s.20200101T0000%02dZ", to, east, i)}
			earlier = trimEarlier(slices.Insert(earlier, 0, b), &layout.Backups{To: to + "/"})
		}
		if len(earlier) != maxEarlier || !slices.Contains(earlier, manual) {
			t.Errorf("the catalog has %v", earlier)
		}
	}
}
