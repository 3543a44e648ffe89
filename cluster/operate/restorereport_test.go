package operate_test

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// restoreOutcome is everything that Restore tells its caller.
type restoreOutcome struct {
	cluster *operate.Cluster
	regions []operate.Restored
	notes   string
	err     error
}

func tryRestore(t *testing.T, o operate.RestoreOptions) (r restoreOutcome) {
	note := func(format string, args ...any) { r.notes += fmt.Sprintf(format+"\n", args...) }
	program := process.Program{Network: memnet.New().Host()}
	r.cluster, r.regions, r.err = operate.Restore(t.Context(), filepath.Join(t.TempDir(), "restored"), o, program, note)
	return r
}

// namesOnly reports whether arns consists of the ARN of the key with this ID.
func namesOnly(arns []string, id string) bool {
	return len(arns) == 1 && strings.HasSuffix(arns[0], id)
}

func TestRestoreReportsPendingDeletionsAndKeepsClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day, offset = 24 * time.Hour, 30 * 24 * time.Hour
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		ctx, file, rings := t.Context(), filepath.Join(t.TempDir(), "backup"), t.TempDir()
		advance := func(d time.Duration) { must(t, c.AdvanceClock(ctx, d, func(view.DueEvent) error { return nil })) }
		schedule := func(days int32) string {
			key := c.KMS(east).Make(false)
			must(t, second(c.KMS(east).ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: &days})))
			return key
		}
		advance(offset - 7*day + time.Minute)
		soon := schedule(7)
		late := schedule(30)
		advance(7*day - time.Minute)
		must(t, second(c.Backup(ctx, east, file)))
		must(t, c.BackupRing(east, rings))
		must(t, c.Kill(ctx, east+"/1"))

		o := operate.RestoreOptions{Backups: []string{file}, Keys: []string{rings}}
		early := tryRestore(t, o)
		must(t, early.err)
		if got := early.cluster.File.ClockOffsetSeconds; got != int64(offset/time.Second) {
			t.Errorf("the restored clock offset is %d s, want %v", got, offset)
		}
		now := time.Now().Add(offset)
		want := map[string]time.Time{soon: now.Add(7 * day), late: now.Add(23*day + time.Minute)}
		for _, p := range early.regions[0].PendingDeletions {
			at, err := time.Parse(time.RFC3339, p.NotBefore)
			must(t, err)
			if key := path.Base(p.Key); at.Sub(want[key]).Abs() < 30*time.Second && strings.Contains(early.notes, key) {
				delete(want, key)
			}
		}
		if len(want) > 0 {
			t.Errorf("the receipt lacks %v: %+v; notes:\n%s", want, early.regions[0], early.notes)
		}
	})
}

func TestRestoreReportsMissingRegions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backups, rings := t.TempDir(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east, west}, Nodes: 1, Schedule: operate.Schedule{BackupTo: backups, BackupKeyring: rings},
		}})
		infos, err := c.BackUpAll(t.Context())
		must(t, err)
		o := operate.RestoreOptions{Backups: []string{backups}, Keys: []string{rings}}
		const warning = "no backup of " + west
		if r := tryRestore(t, o); r.err != nil || strings.Contains(r.notes, "no backup of") {
			t.Errorf("with all backups: %v, notes:\n%s", r.err, r.notes)
		}

		file := infos[slices.IndexFunc(infos, func(b operate.BackupInfo) bool { return b.Region == west })].File
		must(t, os.WriteFile(file, []byte("damaged"), 0o600))
		wantError(t, tryRestore(t, o).err, nil, "--partial")
		o.Partial = true
		if r := tryRestore(t, o); r.err != nil || len(r.regions) != 1 || !strings.Contains(r.notes, warning) {
			t.Errorf("with a damaged backup and Partial: %v, notes:\n%s", r.err, r.notes)
		}

		must(t, os.Remove(file))
		o.Partial = false
		if r := tryRestore(t, o); r.err != nil || !strings.Contains(r.notes, warning) {
			t.Errorf("without a backup: %v, notes:\n%s", r.err, r.notes)
		}
	})
}

// TestPartialRestore uses a key ring that was exported before a recovery, and so cannot decrypt the key
// created after it.
func TestPartialRestore(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		ctx, dir := t.Context(), t.TempDir()
		first, later, ring := filepath.Join(dir, "first"), filepath.Join(dir, "later"), filepath.Join(dir, "ring")
		blob := c.KMS(east).Seal(c.KMS(east).Make(false), "older")
		time.Sleep(time.Minute) // a new ring has a master key, which decrypts every generation, until the Region drops it
		packed, err := c.PackRing(east)
		must(t, err)
		must(t, os.WriteFile(ring, append([]byte("\ufeff"), packed...), 0o600)) // with a byte order mark, as PowerShell saves it
		must(t, second(c.Backup(ctx, east, first)))
		loseDisk(t, c, east+"/1")
		must(t, second(c.RecoverRegion(ctx, east, operate.RecoverOptions{Backup: first, Keys: []string{ring}})))
		newer := c.KMS(east).Make(false)
		must(t, second(c.Backup(ctx, east, later)))

		o := operate.RestoreOptions{Backups: []string{later}, Keys: []string{ring}}
		rejected := tryRestore(t, o).err
		wantError(t, rejected, nil, "--partial")
		wantError(t, rejected, nil, newer)
		must(t, operate.TryRestore(ctx, operate.RestoreOptions{Backups: []string{first}, Keys: o.Keys}, t.Logf))
		wantError(t, operate.TryRestore(ctx, o, t.Logf), nil, newer)

		o.Partial = true
		r := tryRestore(t, o)
		must(t, r.err)
		if lost := r.regions[0].LostKeys; !namesOnly(lost, newer) || !strings.Contains(r.notes, newer) {
			t.Errorf("lost keys %q, want %s; notes:\n%s", lost, newer, r.notes)
		}
		restored := bubbletest.New(t, bubbletest.Options{DataDir: string(r.cluster.Dir)}).KMS(east)
		restored.Opens(blob, "older")
		restored.Opens(restored.Seal(restored.Make(false), "new"), "new")

		loseDisk(t, c, east+"/1")
		from := operate.RecoverOptions{Backup: later, Keys: []string{ring}}
		wantError(t, second(c.RecoverRegion(ctx, east, from)), nil, "--partial")
		from.Partial = true
		must(t, second(c.RecoverRegion(ctx, east, from)))
		c.KMS(east).Opens(blob, "older")
	})
}

func TestVerifyNeedsThePassphraseOfAStoppedNode(t *testing.T) {
	nodetest.CheapPassphrases(t)
	t.Setenv(rootlock.PassphraseVariable, rightPassphrase)
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east}, Nodes: 1, RootKey: "passphrase"}
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		c.KMS(east).Make(false)
		must(t, c.EndNode(t.Context(), east+"/1", false))
		must(t, second(c.Client().Verify(t.Context())))

		t.Setenv(rootlock.PassphraseVariable, "")
		wantError(t, second(c.Client().Verify(t.Context())), operate.ErrUnknown, rootlock.PassphraseVariable)
	})
}

func TestRestoreNamesWrongPassphrase(t *testing.T) {
	nodetest.CheapPassphrases(t)
	t.Setenv(rootlock.PassphraseVariable, "the right passphrase")
	file, rings := filepath.Join(t.TempDir(), "backup"), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1, RootKey: "passphrase"}})
		must(t, second(c.Backup(t.Context(), east, file)))
		must(t, c.BackupRing(east, rings))
	})
	t.Setenv(rootlock.PassphraseVariable, "a wrong passphrase")
	r := tryRestore(t, operate.RestoreOptions{Backups: []string{file}, Keys: []string{t.TempDir(), rings}})
	wantError(t, r.err, nil, "cannot open the key ring")
	wantError(t, r.err, nil, "incorrect passphrase")
	if r.notes != "" {
		t.Errorf("unexpected notes:\n%s", r.notes)
	}
}
