package operate_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestBackupAndRestore backs up two Regions under write load, and restores them both in full and to
// an earlier log record.
func TestBackupAndRestore(t *testing.T) {
	withCluster(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		blob := us.Seal(key, "before")
		c.Verify()
		early, err := c.Client().NodeStatus(ctx, c.Leader(east))
		must(t, err)
		late := us.Make(false)
		w := testkit.Write(us.Trying(testkit.ElectionAttempts), 1)
		w.More(5)
		files, safe := t.TempDir(), t.TempDir()
		for _, region := range []string{east, west} {
			must(t, second(c.Backup(ctx, region, filepath.Join(files, region))))
			for range 2 { // the second copy replaces the first
				must(t, c.BackupRing(region, filepath.Join(safe, region)))
			}
			wantError(t, second(c.Backup(ctx, east, filepath.Join(files, region))), operate.ErrUsage, "already exists")
		}
		wantError(t, second(c.Backup(ctx, east, filepath.Join(files, east, "below"))), nil, "not a directory: nothing was left there")
		w.Check()

		restore := func(o operate.RestoreOptions) (dir string, result []operate.Restored, err error) {
			dir = filepath.Join(t.TempDir(), "new")
			o.Nodes, o.Port = 1, operate.DefaultPort
			_, result, err = operate.Restore(ctx, dir, o, process.Program{Network: memnet.New().Host()}, t.Logf)
			if _, statErr := os.Stat(dir); (statErr == nil) != (err == nil) {
				t.Errorf("the folder of the new cluster: %v, and the restoration: %v", statErr, err)
			}
			return dir, result, err
		}
		rejects := func(text string, o operate.RestoreOptions) {
			t.Helper()
			_, _, err := restore(o)
			wantError(t, err, nil, text)
		}
		eastFile, corrupted, rings := filepath.Join(files, east), filepath.Join(files, "spoilt"), []string{safe}
		b, err := os.ReadFile(eastFile)
		must(t, err)
		for text, bytes := range map[string][]byte{
			"in the frame at byte ":             slices.Concat(b[:len(b)/2], []byte{b[len(b)/2] ^ 1}, b[len(b)/2+1:]),
			"use another backup":                b[:len(b)*2/3],
			"unexpected data after its trailer": append(slices.Clone(b), "more"...),
			"is damaged, or no backup":          nil,
			"the snapshot has format 99, this program reads up to 4: written by a newer version of meridian: restore it with the version": slices.Concat(b[:8], []byte{99}, b[9:]),
		} {
			must(t, os.WriteFile(corrupted, bytes, 0o600))
			rejects(text, operate.RestoreOptions{Backups: []string{corrupted}, Keys: rings})
		}
		rejects("both backups of "+east, operate.RestoreOptions{Backups: []string{eastFile, eastFile}, Keys: rings})
		rejects("the event log ends with record", operate.RestoreOptions{Backups: []string{eastFile}, Keys: rings, Until: []string{east + "=999999"}})
		rejects("no Region has a log record at or before that time", operate.RestoreOptions{Backups: []string{eastFile}, Keys: rings, Until: []string{"1999-01-01T00:00:00Z"}})
		rejects("neither a time", operate.RestoreOptions{Backups: []string{eastFile}, Keys: rings, Until: []string{"yesterday"}})
		rejects("a backup does not hold it", operate.RestoreOptions{Backups: []string{eastFile}})
		rejects("is the key ring of "+west, operate.RestoreOptions{Backups: []string{eastFile}, Keys: []string{filepath.Join(safe, west)}})

		// Restore both Regions and check that they replicate to each other.
		dir, result, err := restore(operate.RestoreOptions{Backups: []string{eastFile, filepath.Join(files, west)}, Keys: rings})
		must(t, err)
		for _, r := range result {
			if r.Seq != r.From || r.Life < 2 || len(r.Lost) > 0 {
				t.Errorf("restored %+v", r)
			}
		}
		next := bubbletest.New(t, bubbletest.Options{DataDir: dir})
		next.KMS(east).Opens(blob, "before")
		must(t, second(next.KMS(east).Describe(late)))
		next.KMS(east).Promote(key, next.KMS(west))
		next.Verify()

		// Restore to the point before the last key was created.
		dir, result, err = restore(operate.RestoreOptions{Backups: []string{eastFile}, Keys: []string{string(c.Dir)}, Until: []string{fmt.Sprintf("%s=%d", east, early.Seq)}})
		if must(t, err); len(result) != 1 || result[0].Seq != early.Seq {
			t.Errorf("restored %+v, wanted record %d", result, early.Seq)
		}
		then := bubbletest.New(t, bubbletest.Options{DataDir: dir})
		then.KMS(east).Opens(blob, "before")
		_, err = then.KMS(east).Describe(late)
		kmstest.Refused(t, err, "NotFoundException")
		then.Verify()

		// Fence the Region that was not restored, so that key rotation stops waiting for its
		// replica.
		wantError(t, second(then.FenceLost(ctx, "sa-east-1", operate.FenceOptions{})), operate.ErrUsage, "sa-east-1")
		must(t, second(then.FenceLost(ctx, west, operate.FenceOptions{})))
		_, err = then.KMS(east).Trying(testkit.ElectionAttempts).RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
		must(t, err)
	})
}

// TestBackUpAllRegionsWithoutSchedule also checks the key rings in the status.
func TestBackUpAllRegionsWithoutSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 1}})
		ctx, backups, rings := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "rings")
		wantWarning := func(text string) {
			t.Helper()
			s := status(t, c.Cluster.Cluster)
			findings := fmt.Sprint(operate.DiagnoseServer("http://127.0.0.1:1", &s, func(string) string { return "" }))
			for _, got := range []string{s.Text(), findings} {
				if !strings.Contains(got, text) || strings.Contains(got, "--keyring") != (text != "") {
					t.Errorf("want the warning %q in:\n%s", text, got)
				}
			}
		}
		wantWarning("")
		wantError(t, second(c.BackupWith(ctx, operate.BackupOptions{})), operate.ErrUsage, "--to PLACE")
		wantError(t, second(c.BackupWith(ctx, operate.BackupOptions{To: backups, Keyring: "s3://b"})), operate.ErrUsage)
		wantError(t, second(c.BackupWith(ctx, operate.BackupOptions{To: backups})), operate.ErrUsage, east+", "+west, "--keyring")
		wantWarning("")
		must(t, second(c.Backup(ctx, east, filepath.Join(t.TempDir(), "backup")))) // as earlier releases allowed
		wantWarning("no saved key ring is known for " + east)
		must(t, second(c.BackupWith(ctx, operate.BackupOptions{To: backups, Keyring: rings})))
		wantWarning("")

		blob := c.KMS(west).Seal(c.KMS(west).Make(false), "kept")
		must(t, os.Rename(rings, rings+".safe"))
		infos, err := c.BackupWith(ctx, operate.BackupOptions{To: backups})
		if must(t, err); len(infos) != 2 || !infos[0].Sealed || !infos[1].Sealed {
			t.Errorf("made %+v, want two sealed backups", infos)
		}
		wantWarning("are missing: mount its disk")
		restored, _ := restoreElsewhere(t, rings+".safe", backups)
		next := bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
		next.KMS(west).Opens(blob, "kept")
		next.KMS(east).Opens(next.KMS(east).Seal(next.KMS(east).Make(false), "new"), "new") // its backup had no keys
		next.Verify()
	})
}
