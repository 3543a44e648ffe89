package operate_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestScheduledBackups checks that retention removes only expired backups, and restores from a
// single backup with a packed key ring and from the whole backup directory.
func TestScheduledBackups(t *testing.T) {
	sizetest.Slow(t)
	safe := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		to := filepath.Join(safe, "backups")
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east, west}, Nodes: 1, Schedule: operate.Schedule{BackupTo: to, BackupEvery: "1m", BackupKeep: "90s", BackupKeyring: filepath.Join(safe, "rings")},
		}})
		ctx := t.Context()
		blob := c.KMS(west).Seal(c.KMS(west).Make(false), "kept")
		names := func() (found []string) {
			entries, err := os.ReadDir(to)
			must(t, err)
			for _, e := range entries {
				found = append(found, e.Name())
			}
			return found
		}
		must(t, os.MkdirAll(to, 0o700))
		must(t, os.WriteFile(filepath.Join(to, east+".mine"), nil, 0o600))
		for round := range 3 {
			infos, err := c.BackUpAll(ctx)
			if must(t, err); len(infos) != 2 {
				t.Errorf("round %d: made %+v", round, infos)
			}
			time.Sleep(time.Minute)
		}
		if got := names(); len(got) != 2*2+1 {
			t.Errorf("there are %q", got)
		}
		s, err := c.Client().Status(ctx)
		if must(t, err); s.BackupsLate || s.Regions[1].Backup == nil || !strings.HasPrefix(s.Regions[1].Backup.File, to) {
			t.Errorf("known are %+v, late: %v", s.Regions[1].Backup, s.BackupsLate)
		}
		packed, err := c.PackRing(west)
		must(t, err)
		ring := filepath.Join(safe, "ring")
		must(t, os.WriteFile(ring, packed, 0o600))
		again, _, err := operate.Restore(ctx, filepath.Join(safe, "again"), operate.RestoreOptions{Backups: []string{s.Regions[1].Backup.File}, Keys: []string{ring}},
			process.Program{Network: memnet.New().Host()}, t.Logf)
		must(t, err)
		if was := c.File.Regions[1]; again.File.Regions[0].Port != was.Port || len(again.File.Regions[0].Nodes) != 1 {
			t.Errorf("restored %+v, it was %+v", again.File.Regions[0], was)
		}
		bubbletest.New(t, bubbletest.Options{DataDir: string(again.Dir)}).KMS(west).Opens(blob, "kept")

		must(t, os.Remove(filepath.Join(to, east+".mine")))
		later := c.KMS(east).Seal(c.KMS(east).Make(false), "later")
		_, err = c.BackUpAll(ctx)
		must(t, err)
		all, _, err := operate.Restore(ctx, filepath.Join(safe, "all"), operate.RestoreOptions{Backups: []string{to + "/"}, Keys: []string{filepath.Join(safe, "rings")}},
			process.Program{Network: memnet.New().Host()}, t.Logf)
		must(t, err)
		bubbletest.New(t, bubbletest.Options{DataDir: string(all.Dir)}).KMS(east).Opens(later, "later")
	})
}

// The schedule goes by the wall time in the catalog, which also passes while the machine sleeps.
func TestBackupIsDueByWallTime(t *testing.T) {
	c, err := operate.Prepare(t.TempDir(), operate.Options{Regions: []string{east}, Nodes: 1},
		process.Program{Network: memnet.New().Host()}, t.Logf)
	must(t, err)
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]bool{0: false, 2 * day: true, -time.Hour: false, -365 * day: true} {
		newest := map[string]layout.Backup{east: {File: "backup", Time: time.Now().Add(-age).Format(time.RFC3339)}}
		must(t, layout.WriteFile(c.Dir.BackupsFile(), layout.BackupsFile{Format: layout.Format, Newest: newest}, 0o644))
		if got := c.Client().BackupDue(day); got != want {
			t.Errorf("with a backup of age %v, due is %t", age, got)
		}
	}
}

// Earlier releases stored such a schedule, and an empty recovery replaces the key ring that was exported.
func TestStoredScheduleWithoutKeyRing(t *testing.T) {
	withFamily(t, []string{east}, func(f *shreddedFamily) {
		ctx, to := f.t.Context(), f.t.TempDir()
		reload(f.t, f.c)
		f.c.File.Backups = &layout.Backups{To: to, Every: time.Hour.Milliseconds(), Keep: 2 * time.Hour.Milliseconds()}
		must(f.t, layout.WriteCluster(f.c.Dir, f.c.File))
		prepare := func(s operate.Schedule) error {
			return second(operate.Prepare(string(f.c.Dir), operate.Options{Schedule: s}, f.c.Program, f.t.Logf))
		}
		hasProblem := func() bool {
			s, err := f.c.Client().Status(ctx)
			must(f.t, err)
			return strings.Contains(s.Text(), "problem: backups: the scheduled backups of "+east+" cannot be restored")
		}

		must(f.t, prepare(operate.Schedule{BackupTo: to}))
		wantError(f.t, prepare(operate.Schedule{BackupEvery: "2h"}), operate.ErrUsage, "--backup-keyring")
		wantError(f.t, second(f.c.BackupWith(ctx, operate.BackupOptions{})), operate.ErrUsage, "--keyring")
		must(f.t, second(f.c.BackUpAll(ctx)))
		if !hasProblem() {
			f.t.Error("status reports no problem")
		}

		must(f.t, second(f.c.PackRing(east)))
		must(f.t, prepare(operate.Schedule{BackupEvery: "2h"}))
		if hasProblem() {
			f.t.Error("status still reports the problem after an export")
		}
	})
}
