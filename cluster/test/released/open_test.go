package released

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// releaseDirs returns each release's testdata directory.
func releaseDirs(t *testing.T) []string {
	dirs, err := filepath.Glob("testdata/*")
	kmstest.OK(t, err)
	if len(dirs) < 2 {
		t.Fatalf("found releases %q, want at least 2", dirs)
	}
	return dirs
}

// forEachRelease runs test as a subtest for each release's testdata directory.
func forEachRelease(t *testing.T, test func(t *testing.T, releaseDir string)) {
	for _, releaseDir := range releaseDirs(t) {
		t.Run(filepath.Base(releaseDir), func(t *testing.T) { test(t, releaseDir) })
	}
}

// forEachCluster is like forEachRelease, for a test that starts nodes. Only the first and the last release are quick.
func forEachCluster(t *testing.T, test func(t *testing.T, releaseDir string)) {
	dirs := releaseDirs(t)
	slices.SortFunc(dirs, func(a, b string) int { return recordedAt(t, a).Compare(recordedAt(t, b)) })
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		if releaseDir != dirs[0] && releaseDir != dirs[len(dirs)-1] {
			sizetest.Slow(t)
		}
		test(t, releaseDir)
	})
}

// Each release's data directory must open in the current version with the same responses and
// events.
func TestReleasedDataOpens(t *testing.T) {
	forEachCluster(t, func(t *testing.T, releaseDir string) {
		dir := nodetest.TempDir(t)
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), dir)
		checkCluster(t, releaseDir, dir)
	})
}

// Each release's backup must restore in the current version with the same responses and events.
func TestReleasedBackupRestores(t *testing.T) {
	forEachCluster(t, func(t *testing.T, releaseDir string) {
		keys, dir := t.TempDir(), filepath.Join(nodetest.TempDir(t), "restored")
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), keys)
		o := operate.RestoreOptions{Backups: []string{filepath.Join(releaseDir, "us.backup")}, Keys: []string{keys}, Nodes: 1}
		elsewhere := process.Program{Network: memnet.New().Host()} // in-memory network: the backup's ports may be in use on this host
		// The restore creates a certificate authority, which must be valid at checkCluster's date.
		runAt(t, recordedAt(t, releaseDir).Add(time.Hour), func(t *testing.T) {
			_, _, err := operate.Restore(t.Context(), dir, o, elsewhere, t.Logf)
			kmstest.OK(t, err)
		})
		checkCluster(t, releaseDir, dir)
	})
}

// After five years on a shelf, a release's data directory must delete the keys that fell due, and keep the others
// usable, despite their overdue rotations.
func TestReleasedDataOpensFiveYearsLater(t *testing.T) {
	sizetest.Slow(t)
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		dir := nodetest.TempDir(t)
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), dir)
		file, err := layout.ReadCluster(layout.Dir(dir))
		kmstest.OK(t, err)

		runAt(t, recordedAt(t, releaseDir).AddDate(5, 0, 0), func(t *testing.T) {
			c := bubbletest.New(t, bubbletest.Options{DataDir: dir, Options: operate.Options{Port: file.Port}})
			time.Sleep(10 * time.Second) // the leaders do the overdue work
			for _, old := range read[exchange](t, filepath.Join(releaseDir, "answers.jsonl")) {
				switch old.Operation {
				case "Decrypt", "Verify", "GenerateMac", "DeriveSharedSecret", "GetPublicKey":
					replay(t, c, old)
				case "DescribeKey":
					checkAgedKey(t, c, old)
				}
			}
			c.Verify()
		})
	})
}

// checkAgedKey takes a recorded DescribeKey. It checks that the key is gone if it was pending deletion, and that it
// still encrypts if it could then.
func checkAgedKey(t *testing.T, c *bubbletest.Cluster, described exchange) {
	t.Helper()
	user := c.KMS(described.Region)
	key := described.Input["KeyId"].(string)
	metadata, _ := described.Output["KeyMetadata"].(object)
	switch {
	case metadata["KeyState"] == "PendingDeletion":
		_, err := user.Describe(key)
		kmstest.Refused(t, err, "NotFoundException")
	case metadata["KeyState"] == "Enabled" && metadata["KeySpec"] == "SYMMETRIC_DEFAULT":
		user.Opens(user.Seal(key, "hello"), "hello")
	}
}

// recordedAt returns when the recording of a release began. Tests take their date from it, because each recording has
// a key whose deletion falls due three weeks later.
func recordedAt(t *testing.T, releaseDir string) time.Time {
	t.Helper()
	first := read[timeline.Entry](t, filepath.Join(releaseDir, "events.jsonl"))[0]
	at, err := time.Parse(time.RFC3339, first.Time)
	kmstest.OK(t, err)
	return at
}

// runAt runs test in virtual time that starts at the given date.
func runAt(t *testing.T, date time.Time, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(date))
		test(t)
	})
}

// replay sends a recorded request, and compares the response with the recorded one.
func replay(t *testing.T, c *bubbletest.Cluster, old exchange) {
	t.Helper()
	for _, correction := range corrections {
		correction.apply(&old)
	}
	now, err := old.send(c.HTTP, "http://"+c.File.Addr(c.File.Port))
	kmstest.OK(t, err)
	if now.Error != old.Error {
		t.Errorf("%s %v in %s: error code %q, but the release returned %q",
			old.Operation, old.Input, old.Region, now.Error, old.Error)
	}
	for _, difference := range regressions(old.Output, now.Output, old.Operation) {
		t.Errorf("%v in %s: %s", old.Input, old.Region, difference)
	}
}

// checkCluster starts the cluster in dir and compares its responses and events with those recorded
// in releaseDir.
func checkCluster(t *testing.T, releaseDir, dir string) {
	recorded := read[exchange](t, filepath.Join(releaseDir, "answers.jsonl"))
	events := read[timeline.Entry](t, filepath.Join(releaseDir, "events.jsonl"))
	file, err := layout.ReadCluster(layout.Dir(dir))
	kmstest.OK(t, err)
	runAt(t, recordedAt(t, releaseDir).Add(2*time.Hour), func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{DataDir: dir, Options: operate.Options{Port: file.Port}})
		sent := 0
		for _, old := range recorded {
			if _, exists := c.File.Region(old.Region); !exists { // skip Regions that are not in the backup
				continue
			}
			replay(t, c, old)
			sent++
		}
		if sent < 50 {
			t.Errorf("replayed %d requests, want at least 50", sent)
		}
		compareEvents(t, c, events)
		c.Verify()
	})
}

// compareEvents checks that the cluster still reports every event recorded for a release.
func compareEvents(t *testing.T, c *bubbletest.Cluster, events []timeline.Entry) {
	t.Helper()
	type place struct {
		region string
		seq    uint64
		i      int
	}
	now := map[place]any{}
	kmstest.OK(t, c.Client().Events(t.Context(), c.File.Names(), adminapi.EventQuery{}, func(e *timeline.Entry) error {
		now[place{e.Region, e.Seq, e.I}] = content(t, e)
		return nil
	}))
	for _, old := range events {
		if _, exists := c.File.Region(old.Region); !exists {
			continue
		}
		for _, difference := range regressions(content(t, &old), now[place{old.Region, old.Seq, old.I}], old.Type) {
			t.Errorf("event %d of %s: %s", old.Seq, old.Region, difference)
		}
	}
}

// content returns an event's type, time and data for comparison.
func content(t *testing.T, e *timeline.Entry) any {
	t.Helper()
	var data any
	kmstest.OK(t, json.Unmarshal(e.Data, &data))
	return map[string]any{"type": e.Type, "time": e.Time, "data": data}
}

// read decodes a JSON Lines file.
func read[T any](t *testing.T, path string) (values []T) {
	t.Helper()
	f, err := os.Open(path)
	kmstest.OK(t, err)
	defer f.Close()
	for in := json.NewDecoder(bufio.NewReader(f)); in.More(); {
		var v T
		kmstest.OK(t, in.Decode(&v))
		values = append(values, v)
	}
	return values
}

// unpack extracts a .tar.gz archive into dir.
func unpack(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	kmstest.OK(t, err)
	defer f.Close()
	plain, err := gzip.NewReader(f)
	kmstest.OK(t, err)
	for in := tar.NewReader(plain); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		kmstest.OK(t, err)
		to := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			kmstest.OK(t, os.MkdirAll(to, 0o700))
			continue
		}
		text, err := io.ReadAll(in)
		kmstest.OK(t, err)
		kmstest.OK(t, os.WriteFile(to, text, h.FileInfo().Mode()))
		kmstest.OK(t, os.Chtimes(to, h.ModTime, h.ModTime))
	}
}
