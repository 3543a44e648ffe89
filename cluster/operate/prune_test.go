package operate_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func backUpNow(t *testing.T, c *bubbletest.Cluster) (file string) {
	t.Helper()
	infos, err := c.BackUpAll(t.Context())
	must(t, err)
	return infos[0].File
}

// wantPrune runs a prune, and requires that it lists the given changes, each an action followed by its keys.
func wantPrune(t *testing.T, c *bubbletest.Cluster, want ...string) {
	t.Helper()
	var got []string
	must(t, c.PruneBackups(t.Context(), false, func(files []operate.PrunedFile) (bool, error) {
		for _, f := range files {
			got = append(got, strings.Join(append([]string{f.Action}, f.Keys...), " "))
		}
		return true, nil
	}))
	if !slices.Equal(got, want) {
		t.Errorf("the prune lists %q, want %q", got, want)
	}
}

// wantLost restores a backup with the rings in dir, and counts the materials they cannot decrypt.
func wantLost(t *testing.T, dir, file string, want int) {
	t.Helper()
	if _, result := restoreElsewhere(t, dir, file); len(result[0].Lost) != want {
		t.Errorf("the key ring in %s cannot decrypt %d materials, want %d", dir, len(result[0].Lost), want)
	}
}

type fileCounts struct{ backups, rings int }

func wantInherited(t *testing.T, c *bubbletest.Cluster, want fileCounts) {
	t.Helper()
	s := status(t, c.Cluster.Cluster)
	if s.InheritedBackups != want.backups || s.InheritedKeyRings != want.rings {
		t.Errorf("status has %d inherited backups and %d key rings, want %d and %d",
			s.InheritedBackups, s.InheritedKeyRings, want.backups, want.rings)
	}
	if strings.Contains(s.Text(), "prune") {
		t.Errorf("status urges a prune:\n%s", s.Text())
	}
}

// TestCancelledDeletionSurvivesOlderBackup goes back to a backup in which a key was pending deletion.
// Even if the deletion then takes place, the key stays in the newer backup.
func TestCancelledDeletionSurvivesOlderBackup(t *testing.T) {
	sizetest.Slow(t)
	for _, how := range []string{"restore", "recover-region"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, rings := t.Context(), t.TempDir()
				c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
					Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: rings},
				}})
				c.KMS(east).Make(false)
				key := c.KMS(east).Make(false)
				must(t, second(c.KMS(east).ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key})))
				older := backUpNow(t, c)
				must(t, second(c.KMS(east).CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: &key})))
				newer := backUpNow(t, c)
				wantInherited(t, c, fileCounts{})

				if how == "restore" {
					restored, _ := restoreElsewhere(t, rings, older)
					c = bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
				} else {
					must(t, c.Stop(ctx, east+"/1"))
					must(t, second(c.RecoverRegion(ctx, east, operate.RecoverOptions{Backup: older, Keys: []string{rings}, Force: true})))
				}
				wantInherited(t, c, fileCounts{rings: 1})
				must(t, c.AdvanceClock(ctx, 31*24*time.Hour, func(view.DueEvent) error { return nil }))
				backUpNow(t, c)
				wantPrune(t, c)
				wantLost(t, rings, newer, 0)
			})
		})
	}
}

// TestRecoveryKeepsLaterExpiry is the same for imported material whose expiry was lifted.
func TestRecoveryKeepsLaterExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rings := t.Context(), t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: rings},
		}})
		key := createImportedKey(t, c, east)
		importMaterial(t, c, east, key, func(in *kms.ImportKeyMaterialInput) {
			in.ExpirationModel, in.ValidTo = "KEY_MATERIAL_EXPIRES", new(time.Now().Add(time.Hour))
		})
		older := backUpNow(t, c)
		importMaterial(t, c, east, key)
		newer := backUpNow(t, c)
		loseDisk(t, c, east+"/1")
		must(t, second(c.RecoverRegion(ctx, east, operate.RecoverOptions{Backup: older, Keys: []string{rings}})))
		must(t, c.AdvanceClock(ctx, 2*time.Hour, func(view.DueEvent) error { return nil }))
		backUpNow(t, c)
		wantLost(t, rings, newer, 0)
	})
}

func TestPruneExpiresAncestorsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rings := t.TempDir()
		o := bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1,
			Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: rings, BackupEvery: "1m", BackupKeep: "1h"},
		}}
		original, unrelated := bubbletest.New(t, o), bubbletest.New(t, o)
		original.KMS(east).Make(false)
		first, others := backUpNow(t, original), backUpNow(t, unrelated)
		must(t, unrelated.Close())
		late := original.KMS(east).Make(false)
		manual := filepath.Join(t.TempDir(), "manual")
		must(t, second(original.Backup(t.Context(), east, manual)))
		backUpNow(t, original)
		must(t, original.Close())

		restored, _ := restoreElsewhere(t, rings, first)
		time.Sleep(2 * time.Hour)
		c := bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
		for _, confirmed := range []bool{false, true} { // only the deletion needs a backup
			err := c.PruneBackups(t.Context(), false, func([]operate.PrunedFile) (bool, error) { return confirmed, nil })
			if confirmed {
				wantError(t, err, operate.ErrUsage, "no backup of its own")
			} else {
				must(t, err)
			}
		}
		own := backUpNow(t, c)
		wantInherited(t, c, fileCounts{backups: 2, rings: 1})

		wantPrune(t, c, "delete backup", "delete backup "+late)
		wantInherited(t, c, fileCounts{rings: 1})
		wantLost(t, rings, manual, 0) // the manual backup keeps the key ring

		must(t, c.PruneBackups(t.Context(), true, func(files []operate.PrunedFile) (bool, error) {
			if len(files) != 1 || files[0].Action != "delete key ring" || len(files[0].Keys) != 1 {
				t.Errorf("the prune lists %+v, want the ancestor's key ring with one key", files)
			}
			return true, nil
		}))
		wantInherited(t, c, fileCounts{})
		if slices.ContainsFunc(findRings(t, rings), func(r ringCopy) bool { return r.ClusterID() == original.File.ID }) {
			t.Error("a key ring of the ancestor is left")
		}
		wantLost(t, rings, own, 0)
		wantLost(t, rings, others, 0)
	})
}

// TestCopiedDataDirectoryKeepsLaterKeys starts an old copy of a data directory, which has the same
// cluster ID. Its key ring must not replace the one that the original saved later.
func TestCopiedDataDirectoryKeepsLaterKeys(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		rings := t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: rings},
		}})
		ctx, node := t.Context(), east+"/1"
		key := c.KMS(east).Make(false)
		must(t, c.Stop(ctx, node))
		dir, err := filepath.EvalSymlinks(string(c.Dir.Node(node)))
		must(t, err)
		image := takeImage(t, dir)
		must(t, c.Start(ctx, node))
		c.KMS(east).Trying(testkit.ElectionAttempts).Make(false)
		later := backUpNow(t, c)

		must(t, c.Stop(ctx, node))
		image.writeBack(t)
		must(t, os.RemoveAll(c.Dir.Watermarks())) // they would go back with the whole directory
		must(t, c.Start(ctx, node))
		destroyKey(t, c, east, key)
		wantLost(t, rings, backUpNow(t, c), 0)
		wantLost(t, rings, later, 0)
	})
}

// TestAdvicePrefersOwnBackup shares the backup directory with an ancestor that still makes backups.
func TestAdvicePrefersOwnBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backups, rings := t.TempDir(), t.TempDir()
		original := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: backups, BackupKeyring: rings},
		}})
		restored, _ := restoreElsewhere(t, rings, backUpNow(t, original))
		c := bubbletest.New(t, bubbletest.Options{DataDir: string(restored.Dir)})
		own := backUpNow(t, c)
		time.Sleep(time.Minute)
		backUpNow(t, original)
		must(t, os.RemoveAll(loseDisk(t, c, east+"/1")))
		if got := status(t, c.Cluster.Cluster).Regions[0].Backup.File; got != own {
			t.Errorf("status suggests %s, want %s", got, own)
		}
		result, err := c.RecoverRegion(t.Context(), east, operate.RecoverOptions{Backup: backups, Keys: []string{rings}})
		if must(t, err); result.Source != own {
			t.Errorf("recovered from %s, want %s", result.Source, own)
		}
	})
}
