package released

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// readTree returns the contents of the files below the directories, by path.
func readTree(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, dir := range dirs {
		kmstest.OK(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			text, err := os.ReadFile(path)
			files[path] = string(text)
			return err
		}))
	}
	return files
}

// wantUnchanged requires that the files have the given contents. The top level of a key ring directory may link to
// another ring, if generations/ still has the former contents.
func wantUnchanged(t *testing.T, files map[string]string) {
	t.Helper()
	for path, want := range files {
		got, err := os.ReadFile(path)
		linked, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "generations", "*", filepath.Base(path)))
		relinked := slices.ContainsFunc(linked, func(other string) bool { return files[other] == want })
		if err != nil || (string(got) != want && !relinked) {
			t.Errorf("%s was changed or removed (%v)", path, err)
		}
	}
}

func restore(t *testing.T, backup, rings string) (dir string, lostKeys []string) {
	t.Helper()
	dir = filepath.Join(nodetest.TempDir(t), "restored")
	o := operate.RestoreOptions{Backups: []string{backup}, Keys: []string{rings}, Nodes: 1, Port: operate.DefaultPort}
	_, result, err := operate.Restore(t.Context(), dir, o, process.Program{Network: memnet.New().Host()}, t.Logf)
	kmstest.OK(t, err)
	return dir, result[0].LostKeys
}

func destroyKey(t *testing.T, c *bubbletest.Cluster, key string) {
	t.Helper()
	_, err := c.KMS(east).ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: new(int32(7))})
	kmstest.OK(t, err)
	kmstest.OK(t, c.AdvanceClock(t.Context(), 9*24*time.Hour, func(view.DueEvent) error { return nil }))
	time.Sleep(10 * time.Second)
}

func backUp(t *testing.T, c *bubbletest.Cluster) {
	t.Helper()
	_, err := c.BackUpAll(t.Context())
	kmstest.OK(t, err)
}

func prune(t *testing.T, c *bubbletest.Cluster) (done []operate.PrunedFile) {
	t.Helper()
	kmstest.OK(t, c.PruneBackups(t.Context(), false, func(files []operate.PrunedFile) (bool, error) {
		done = files
		return true, nil
	}))
	return done
}

// afterRetention runs test in virtual time, a year after the last recording and so after every release's
// backups have expired.
func afterRetention(t *testing.T, test func(*testing.T)) {
	var dates []time.Time
	for _, releaseDir := range releaseDirs(t) {
		dates = append(dates, recordedAt(t, releaseDir))
	}
	runAt(t, slices.MaxFunc(dates, time.Time.Compare).AddDate(1, 0, 0), test)
}

// Before there were manifests, a key ring directory held root.key, keystore and, from ece314d1 on,
// cluster.json. A cluster that is restored from such a directory and backs up to it must leave it alone.
func TestFlatRingDirectorySurvives(t *testing.T) {
	forEachCluster(t, func(t *testing.T, releaseDir string) {
		data, backups, rings := t.TempDir(), t.TempDir(), t.TempDir()
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), data)
		backup := filepath.Join(backups, east+".20261101T000000Z")
		copies := map[string]string{
			backup:                                 filepath.Join(releaseDir, "us.backup"),
			filepath.Join(rings, east, "root.key"): filepath.Join(data, east, "1", "root.key"),
			filepath.Join(rings, east, "keystore"): filepath.Join(data, east, "1", "keystore"),
		}
		if release := filepath.Base(releaseDir); release != "51b89ae" && release != "bc90720" {
			copies[filepath.Join(rings, east, "cluster.json")] = filepath.Join(data, "cluster.json")
		}
		kmstest.OK(t, os.Mkdir(filepath.Join(rings, east), 0o700))
		for to, from := range copies {
			text, err := os.ReadFile(from)
			kmstest.OK(t, err)
			kmstest.OK(t, os.WriteFile(to, text, 0o600))
		}
		before := readTree(t, backups, rings)
		afterRetention(t, func(t *testing.T) {
			dir, _ := restore(t, backup, rings)
			schedule := operate.Schedule{BackupTo: backups, BackupKeyring: rings}
			c := bubbletest.New(t, bubbletest.Options{DataDir: dir, Options: operate.Options{Schedule: schedule}})
			backUp(t, c)
			wantUnchanged(t, before)
			restore(t, backup, rings)
			if done := prune(t, c); len(done) == 0 || done[0].Path != backup {
				t.Errorf("pruned %+v, want %s first", done, backup)
			}
			restore(t, backups, rings)
		})
	})
}

// scheduledKey is a line of keys.jsonl in scheduled.tar.gz.
type scheduledKey struct {
	File       string // the first backup that has the key
	Key        string
	Ciphertext []byte // of "hi"
}

// unpackAndMove extracts an archive that was made in oldRoot, and moves the paths in its files to the new location.
func unpackAndMove(t *testing.T, archive, oldRoot string) (root string) {
	root = nodetest.TempDir(t)
	unpack(t, archive, root)
	for path, text := range readTree(t, root) {
		if filepath.Ext(path) == ".json" {
			kmstest.OK(t, os.WriteFile(path, bytes.ReplaceAll([]byte(text), []byte(oldRoot), []byte(root)), 0))
		}
	}
	return root
}

func unpackScheduled(t *testing.T) (root string, keys []scheduledKey) {
	root = unpackAndMove(t, "testdata/6fb8673d/scheduled.tar.gz", "/tmp/meridian-scheduled")
	return root, read[scheduledKey](t, filepath.Join(root, "keys.jsonl"))
}

func TestScheduledBackupsRestore(t *testing.T) {
	root, keys := unpackScheduled(t)
	afterRetention(t, func(t *testing.T) {
		for i, last := range keys {
			dir, _ := restore(t, filepath.Join(root, last.File), filepath.Join(root, "rings"))
			c := bubbletest.New(t, bubbletest.Options{DataDir: dir})
			for _, key := range keys[:i+1] {
				c.KMS(east).Opens(key.Ciphertext, "hi")
			}
			kmstest.OK(t, c.Close())
		}
	})
}

// The release recorded neither which backups its schedule wrote, nor whether a recovery brought back a
// pending deletion. After an upgrade, only a prune changes its files.
func TestUpgradeLeavesScheduledBackupsToPrune(t *testing.T) {
	root, keys := unpackScheduled(t)
	backups, rings := filepath.Join(root, "backups"), filepath.Join(root, "rings")
	before := readTree(t, backups, filepath.Join(rings, east, "generations"))
	afterRetention(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{DataDir: filepath.Join(root, "second"), Options: operate.Options{Port: 21000}})
		destroyKey(t, c, keys[0].Key)
		backUp(t, c)
		wantUnchanged(t, before)
		status, err := c.Client().Status(t.Context())
		kmstest.OK(t, err)
		if status.InheritedBackups < len(keys) || status.InheritedKeyRings != 3 {
			t.Errorf("status counts %d backups and %d key rings", status.InheritedBackups, status.InheritedKeyRings)
		}

		done := prune(t, c)
		if len(done) != status.InheritedBackups+3 || !slices.Equal(done[0].Keys, []string{keys[0].Key}) {
			t.Errorf("pruned %+v", done)
		}
		for path := range before {
			if _, err := os.Stat(path); err == nil {
				t.Errorf("%s is left after the prune", path)
			}
		}
		if _, lost := restore(t, backups, rings); len(lost) > 0 {
			t.Errorf("the new backup has lost %q", lost)
		}
	})
}
