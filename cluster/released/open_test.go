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

// each runs a test for each released version, with its folder.
func each(t *testing.T, test func(t *testing.T, kept string)) {
	folders, err := filepath.Glob("testdata/*")
	kmstest.OK(t, err)
	if len(folders) < 2 {
		t.Fatalf("released versions: %q", folders)
	}
	for _, kept := range folders {
		t.Run(filepath.Base(kept), func(t *testing.T) { test(t, kept) })
	}
}

// TestWhatWasStoredOpens has this program run the cluster of each released version. It answers as that one did, and has the same history.
func TestWhatWasStoredOpens(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		dir := nodetest.Folder(t)
		unpack(t, filepath.Join(kept, "cluster.tar.gz"), dir)
		opens(t, kept, dir)
	})
}

// TestWhatWasBackedUpOpens makes a new cluster of a released version's backup.
func TestWhatWasBackedUpOpens(t *testing.T) {
	each(t, func(t *testing.T, kept string) {
		keys, dir := t.TempDir(), filepath.Join(nodetest.Folder(t), "restored")
		unpack(t, filepath.Join(kept, "cluster.tar.gz"), keys)
		o := cluster.RestoreOptions{Backups: []string{filepath.Join(kept, "us.backup")}, Keys: []string{keys}, Nodes: 1}
		elsewhere := process.Program{Network: memnet.New().Host()} // on this machine its old ports may be taken
		_, _, err := cluster.Restore(t.Context(), dir, o, elsewhere, t.Logf)
		kmstest.OK(t, err)
		opens(t, kept, dir)
	})
}

// opens compares what a cluster in a folder answers with what a released version did.
func opens(t *testing.T, kept, dir string) {
	answers := read[question](t, filepath.Join(kept, "answers.jsonl"))
	events := read[timeline.Entry](t, filepath.Join(kept, "events.jsonl"))
	file, err := layout.ReadCluster(layout.Dir(dir))
	kmstest.OK(t, err)
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // time in a bubble begins before anything was stored
		c := bubbletest.New(t, bubbletest.Options{Folder: dir, Options: cluster.Options{Port: file.Port}})
		asked := 0
		for _, was := range answers {
			if _, there := c.File.Region(was.Region); !there { // it was not backed up
				continue
			}
			now, err := was.ask(c.HTTP, "http://"+c.File.Addr(c.File.Port))
			kmstest.OK(t, err)
			asked++
			if now.Error != was.Error && changed[was.Operation+" "+was.Error] == "" {
				t.Errorf("%s %v in %s: %q, and was %q", was.Operation, was.Input, was.Region, now.Error, was.Error)
			}
			for _, difference := range lacks(was.Output, now.Output, was.Operation) {
				t.Errorf("%v in %s: %s", was.Input, was.Region, difference)
			}
		}
		if asked < 50 {
			t.Errorf("%d questions", asked)
		}
		compareEvents(t, c, events)
		c.Sound()
	})
}

// compareEvents compares the events that a version told with those of now.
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
	for _, was := range events {
		if _, there := c.File.Region(was.Region); !there {
			continue
		}
		for _, difference := range lacks(content(t, &was), now[place{was.Region, was.Seq, was.I}], was.Type) {
			t.Errorf("event %d of %s: %s", was.Seq, was.Region, difference)
		}
	}
}

// content is what an event says.
func content(t *testing.T, e *timeline.Entry) any {
	t.Helper()
	var data any
	kmstest.OK(t, json.Unmarshal(e.Data, &data))
	return map[string]any{"type": e.Type, "time": e.Time, "data": data}
}

// read reads a file with a value in each line.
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

// unpack writes the files of an archive into a folder.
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
