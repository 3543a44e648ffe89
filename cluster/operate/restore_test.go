package operate_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// restoreElsewhere restores backups on a network of its own.
func restoreElsewhere(t *testing.T, rings string, backups ...string) (*operate.Cluster, []operate.Restored) {
	t.Helper()
	c, result, err := operate.Restore(t.Context(), filepath.Join(t.TempDir(), "restored"), operate.RestoreOptions{Backups: backups, Keys: []string{rings}},
		process.Program{Network: memnet.New().Host()}, t.Logf)
	must(t, err)
	return c, result
}

// destroyKey deletes a key, and waits until the Region has destroyed its material.
func destroyKey(t *testing.T, c *bubbletest.Cluster, region, key string) {
	t.Helper()
	must(t, second(c.KMS(region).Trying(testkit.ElectionAttempts).ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: new(int32(7))})))
	must(t, c.AdvanceClock(t.Context(), 9*24*time.Hour, func(view.DueEvent) error { return nil }))
	time.Sleep(10 * time.Second)
}

// TestPruneLeavesRingWithoutIndex uses a ring directory as earlier releases wrote it, which has no
// material index, so nothing shows which leaf the deleted key has there.
func TestPruneLeavesRingWithoutIndex(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, backups, rings := t.Context(), t.TempDir(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: backups, BackupKeyring: rings},
		}})
		backUp := func(c *bubbletest.Cluster) string {
			time.Sleep(time.Second)
			infos, err := c.BackUpAll(ctx)
			must(t, err)
			return infos[0].File
		}
		deleted := c.KMS(east).Make(false)
		first := backUp(c)
		blob := c.KMS(east).Seal(c.KMS(east).Make(false), "only in the second backup")
		later := backUp(c)
		must(t, os.RemoveAll(filepath.Join(rings, east, "generations")))

		restored, _ := restoreElsewhere(t, rings, first)
		next := bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
		next.KMS(east).Make(false) // the new ring now destroys the leaf of the second backup's key
		destroyKey(t, next, east, deleted)
		backUp(next)
		wantInherited(t, next, fileCounts{backups: 2, rings: 1})
		wantPrune(t, next)

		again, result := restoreElsewhere(t, rings, later)
		if len(result[0].Lost) > 0 {
			t.Errorf("lost %q", result[0].Lost)
		}
		bubbletest.New(t, bubbletest.Options{DataDir: string(again.Dir)}).KMS(east).Opens(blob, "only in the second backup")
	})
}

// TestRetainedRingAfterEmptyRecovery deletes a replica that came back from a peer under an unrelated
// ring.
func TestRetainedRingAfterEmptyRecovery(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 1}})
		ctx, file, rings := t.Context(), filepath.Join(t.TempDir(), "backup"), t.TempDir()
		shared := c.KMS(west).Make(true)
		c.KMS(west).Replicate(shared, c.KMS(east))
		blob := c.KMS(east).Seal(c.KMS(east).Make(false), "single-Region")
		must(t, second(c.Backup(ctx, east, file)))
		must(t, c.BackupRing(east, rings))

		loseDisk(t, c, east+"/1")
		must(t, second(c.RecoverRegion(ctx, east, operate.RecoverOptions{Empty: true, Force: true})))
		c.Verify()
		destroyKey(t, c, east, shared)
		must(t, c.BackupRing(east, rings))
		wantLost(t, rings, file, 0)
		wantPrune(t, c)

		again, result := restoreElsewhere(t, rings, file)
		if len(result[0].Lost) > 0 {
			t.Errorf("lost %q", result[0].Lost)
		}
		bubbletest.New(t, bubbletest.Options{DataDir: string(again.Dir)}).KMS(east).Opens(blob, "single-Region")
	})
}

func TestRestoreKeepsSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, backups, rings := t.Context(), t.TempDir(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Consistency: "strong", Throttle: []byte("{}\n"),
			Decisions: operate.Decisions{Authorization: "soft", Explain: new(true), DropIn: new(true), GrantDelay: "3s"},
			Logging:   operate.Logging{LogFormat: operate.LogJSON, LogLevel: "warn"},
			Access:    operate.Access{PublicCredentials: new(true)},
			Retention: operate.Retention{KeepEvents: "90d", Archive: t.TempDir()},
			Schedule:  operate.Schedule{BackupTo: backups, BackupKeyring: rings, BackupEvery: "7d", BackupKeep: "7d"},
		}})
		if s, week := c.File.Backups, (7 * 24 * time.Hour).Milliseconds(); s.Every != week || s.Keep != week {
			t.Errorf("equal flag values were stored as %+v", s)
		}
		must(t, second(c.BackUpAll(ctx)))
		restored, _ := restoreElsewhere(t, rings, backups)
		settings := func(cluster layout.Cluster) layout.Cluster {
			cluster.ID, cluster.RestoredFrom, cluster.Authority, cluster.Regions = "", nil, nil, nil
			return cluster
		}
		want := settings(*c.File)
		want.DropIn = false // each start must ask for it
		if got := settings(*restored.File); !reflect.DeepEqual(got, want) {
			t.Errorf("restored %+v, want %+v", got, want)
		}
		must(t, second(os.Stat(restored.Dir.ThrottleFile())))

		drill := filepath.Join(t.TempDir(), "drill")
		o := operate.RestoreOptions{Backups: []string{backups}, Keys: []string{rings}}
		_, _, err := operate.Restore(ctx, drill, o, c.Program, t.Logf)
		if err == nil || !strings.Contains(err.Error(), "another port: add --port ") {
			t.Errorf("a restore on the ports of the running original returned %v, want advice to use another port", err)
		}
		o.Port = 5000
		beside, _, err := operate.Restore(ctx, drill, o, c.Program, t.Logf)
		if must(t, err); beside.File.Backups != nil {
			t.Error("a cluster beside the running original shares its backup schedule")
		}
	})
}

func TestRestoreWarnsOfOmittedReadReplicas(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, backups, rings := t.Context(), t.TempDir(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east, west}, Nodes: 1,
			Schedule: operate.Schedule{BackupTo: backups, BackupKeyring: rings},
		}})
		must(t, second(c.Add(ctx, west, true)))
		must(t, second(c.BackUpAll(ctx)))

		var warnings []string
		note := func(format string, args ...any) {
			if text := fmt.Sprintf(format, args...); strings.Contains(text, "read replica") {
				warnings = append(warnings, text)
			}
		}
		o := operate.RestoreOptions{Backups: []string{backups}, Keys: []string{rings}}
		program := process.Program{Network: memnet.New().Host()}
		_, _, err := operate.Restore(ctx, filepath.Join(t.TempDir(), "restored"), o, program, note)
		must(t, err)
		want := []string{"warning: read replicas are not restored, and " + west + " had 1. " +
			"Once the cluster runs, add each with `meridian add " + west + " --read-replica`"}
		if !slices.Equal(warnings, want) {
			t.Errorf("restore printed %q, want %q", warnings, want)
		}
	})
}

func TestRecoverUntilReadsTheArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east}, Nodes: 1, Retention: operate.Retention{KeepEvents: "1d"}}
		smallBatches := func(c *node.Config) { c.ArchivePace.Bytes = 1 }
		c := bubbletest.New(t, bubbletest.Options{Options: o, Change: smallBatches})
		ctx, file, rings := t.Context(), filepath.Join(t.TempDir(), "backup"), t.TempDir()
		early := c.KMS(east).Make(false)
		status, err := c.Client().NodeStatus(ctx, east+"/1")
		must(t, err)
		late := c.KMS(east).Make(false)
		must(t, c.AdvanceClock(ctx, 72*time.Hour, func(view.DueEvent) error { return nil }))
		time.Sleep(time.Minute)
		c.KMS(east).Make(false) // the next log record carries the archive position
		now, err := c.Client().NodeStatus(ctx, east+"/1")
		if err != nil || now.Archived == 0 {
			t.Fatalf("no events were archived: %v", err)
		}
		must(t, second(c.Backup(ctx, east, file)))
		must(t, c.BackupRing(east, rings))

		loseDisk(t, c, east+"/1")
		from := operate.RecoverOptions{Backup: file, Keys: []string{rings}, Until: []string{fmt.Sprint(east, "=", status.Seq)}}
		must(t, second(c.RecoverRegion(ctx, east, from)))
		must(t, second(c.KMS(east).Describe(early)))
		kmstest.Refused(t, second(c.KMS(east).Describe(late)), "NotFoundException")
	})
}
