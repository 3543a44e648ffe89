package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// TestRebuildLog checks that a normal startup leaves raft.db untouched, and that a rebuild after a
// bbolt crash keeps a contiguous tail: everything after the snapshot, and at least snapshotBytes.
func TestRebuildLog(t *testing.T) {
	const entries = 12
	long := filepath.Join(t.TempDir(), "long")
	db, err := openBolt(long, new(bbolt.Options), true)
	if err != nil {
		t.Fatal(err)
	}
	var logs []*raft.Log
	for i := range uint64(entries) {
		logs = append(logs, &raft.Log{Index: i + 1, Data: make([]byte, 1<<20)})
	}
	if err := errors.Join(db.StoreLogs(logs), db.Close()); err != nil {
		t.Fatal(err)
	}
	written := stat(t, long).ModTime()
	for snapshot, from := range map[uint64]uint64{0: 1, 2: 3, entries: entries + 1 - snapshotBytes>>20, entries + 9: 0} {
		path := filepath.Join(t.TempDir(), "raft.db")
		if err := errors.Join(os.Link(long, path), checkBolt(path, snapshot)); err != nil {
			t.Fatal(err)
		}
		if before, after := stat(t, long), stat(t, path); !os.SameFile(before, after) || before.ModTime() != written {
			t.Error("a normal startup modified raft.db")
		}
		if err := errors.Join(os.WriteFile(openingSentinel(path), nil, 0o600), checkBolt(path, snapshot)); err != nil {
			t.Fatal(err)
		}
		db, err := openBolt(path, &bbolt.Options{ReadOnly: true}, true)
		if err != nil {
			t.Fatal(err)
		}
		first, err := db.FirstIndex()
		if err != nil || first != from {
			t.Errorf("snapshot at %d: first index = %d, want %d (%v)", snapshot, first, from, err)
		}
		for i := first; i <= entries && i > 0; i++ {
			if err := db.GetLog(i, new(raft.Log)); err != nil {
				t.Errorf("snapshot at %d: entry %d is missing: %v", snapshot, i, err)
			}
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func stat(t *testing.T, path string) os.FileInfo {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// A full disk can leave the first pages of a new database unfinished.
func TestUnfinishedDatabaseIsNoDamage(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "raft.db.new"), make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	if IsClosed(dir) {
		t.Error("a missing log counts as closed")
	}
	const noSync = true
	bolt, _, err := openFiles(dir, noSync, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "raft.db.new")); err == nil {
		t.Error("the unfinished file is still there")
	}
	if IsClosed(dir) {
		t.Error("an open log counts as closed")
	}
	if err := bolt.Close(); err != nil {
		t.Fatal(err)
	}
	if !IsClosed(dir) {
		t.Error("a closed log counts as open")
	}
}
