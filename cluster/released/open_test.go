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
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// forEachRelease runs test as a subtest for each release's testdata directory.
func forEachRelease(t *testing.T, test func(t *testing.T, releaseDir string)) {
	dirs, err := filepath.Glob("testdata/*")
	kmstest.OK(t, err)
	if len(dirs) < 2 {
		t.Fatalf("found releases %q, want at least 2", dirs)
	}
	for _, releaseDir := range dirs {
		t.Run(filepath.Base(releaseDir), func(t *testing.T) { test(t, releaseDir) })
	}
}

// Each release's data directory must open in the current version with the same responses and
// events.
func TestReleasedDataOpens(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		dir := nodetest.TempDir(t)
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), dir)
		checkCluster(t, releaseDir, dir)
	})
}

// Each release's backup must restore in the current version with the same responses and events.
func TestReleasedBackupRestores(t *testing.T) {
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		keys, dir := t.TempDir(), filepath.Join(nodetest.TempDir(t), "restored")
		unpack(t, filepath.Join(releaseDir, "cluster.tar.gz"), keys)
		o := cluster.RestoreOptions{Backups: []string{filepath.Join(releaseDir, "us.backup")}, Keys: []string{keys}, Nodes: 1}
		elsewhere := process.Program{Network: memnet.New().Host()} // in-memory network: the backup's ports may be in use on this host
		_, _, err := cluster.Restore(t.Context(), dir, o, elsewhere, t.Logf)
		kmstest.OK(t, err)
		checkCluster(t, releaseDir, dir)
	})
}

// checkCluster starts the cluster in dir and compares its responses and events with those recorded
// in releaseDir.
func checkCluster(t *testing.T, releaseDir, dir string) {
	recorded := read[exchange](t, filepath.Join(releaseDir, "answers.jsonl"))
	events := read[timeline.Entry](t, filepath.Join(releaseDir, "events.jsonl"))
	file, err := layout.ReadCluster(layout.Dir(dir))
	kmstest.OK(t, err)
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // synctest's clock starts in 2000, before the data was written
		c := bubbletest.New(t, bubbletest.Options{Folder: dir, Options: cluster.Options{Port: file.Port}})
		sent := 0
		for _, old := range recorded {
			if _, exists := c.File.Region(old.Region); !exists { // skip Regions that are not in the backup
				continue
			}
			for _, c := range corrections {
				c.apply(&old)
			}
			now, err := old.send(c.HTTP, "http://"+c.File.Addr(c.File.Port))
			kmstest.OK(t, err)
			sent++
			if now.Error != old.Error {
				t.Errorf("%s %v in %s: error code %q, but the release returned %q", old.Operation, old.Input, old.Region, now.Error, old.Error)
			}
			for _, difference := range regressions(old.Output, now.Output, old.Operation) {
				t.Errorf("%v in %s: %s", old.Input, old.Region, difference)
			}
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
	kmstest.OK(t, c.Client().Events(t.Context(), c.File.Names(), control.EventQuery{}, func(e *timeline.Entry) error {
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
