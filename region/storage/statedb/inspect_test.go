package statedb

import (
	"errors"
	"maps"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
)

// imageOf returns the contents of a store's files, by path.
func imageOf(t *testing.T, fs vfs.FS) map[string]string {
	image := map[string]string{}
	for _, path := range filesUnder(t, fs, "state") {
		image[path] = string(contentsOf(t, fs, path))
	}
	return image
}

// failingOn returns a file system on which every operation fails if its path contains part.
func failingOn(fs vfs.FS, part string, err error) vfs.FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if strings.Contains(op.Path, part) {
			return err
		}
		return nil
	}))
}

func TestFailedPrecheckWritesNothing(t *testing.T) {
	fs := agedStore(t, history(randSeed(33), 100), true)
	before, rejection := imageOf(t, fs), errors.New("the log is lost")
	c := config(fs)
	c.Precheck = func(eventlog.StateMachine) error { return rejection }
	if _, err := openStore(c); !errors.Is(err, rejection) || !maps.Equal(imageOf(t, fs), before) {
		t.Errorf("Open changed the files, or returned another error: %v", err)
	}
}

func TestLostCurrentKeepsDatabase(t *testing.T) {
	fs := agedStore(t, history(randSeed(34), 100), true)
	want, err := readAll(fs)
	// An interrupted restore has left a newer directory.
	if err := errors.Join(err, fs.Remove("state/CURRENT"), fs.MkdirAll("state/gen-000002", 0o700)); err != nil {
		t.Fatal(err)
	}
	if got, err := readAll(fs); err != nil || got.meta != want.meta {
		t.Errorf("opened at record %d, want %d: %v", got.meta.Seq, want.meta.Seq, err)
	}
	if _, err := fs.Stat("state/CURRENT"); err != nil {
		t.Error(err)
	}
}

// The event log cannot show a gap whose records were archived right after it.
func TestGapBeforeArchivedRecords(t *testing.T) {
	entries, fs := history(randSeed(35), 150), vfs.NewMem()
	s := open(t, fs)
	s.Apply(entries[:50])
	if err := s.current.Load().db.Flush(); err != nil {
		t.Fatal(err)
	}
	const manifest = "state/gen-000001/MANIFEST-000001"
	truncated := contentsOf(t, fs, manifest)
	s.Apply(entries[50:])
	if err := s.current.Load().db.Flush(); err != nil {
		t.Fatal(err)
	}
	last, _ := s.Event(s.Meta().Seq)
	applyTruncation(s, eventlog.Link{Seq: last.Seq, Chain: last.Chain})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := DryRun(config(fs)); err != nil {
		t.Fatalf("the intact store: %v", err)
	}
	rewriteFile(t, fs, manifest, truncated)
	var logs []string
	for _, path := range filesUnder(t, fs, "state") {
		if kindOf(path) == ".log" {
			logs = append(logs, path)
		}
	}
	for _, flushed := range logs[:len(logs)-1] { // Pebble keeps these for reuse
		if err := fs.Remove(flushed); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := DryRun(config(fs)); err == nil || !strings.Contains(err.Error(), "rows have digest") {
		t.Errorf("got %v, want a wrong digest", err)
	}
}

func TestInaccessibleIsNotDamaged(t *testing.T) {
	intact := agedStore(t, history(randSeed(36), 100), true)
	for _, file := range []string{".sst", ".log", "MANIFEST", "OPTIONS", "gen-"} {
		for _, cause := range []error{syscall.EMFILE, syscall.EACCES, syscall.EIO} {
			c := config(failingOn(intact, file, cause))
			c.Salvage = true // must not skip the database
			if _, err := DryRun(c); !fileerr.Inaccessible(err) {
				t.Errorf("DryRun with %q for %s: %v", cause, file, err)
			}
			if _, err := Verify(c.FS, c.Dir, c.Domain, nil); err == nil || errors.Is(err, ErrDamaged) {
				t.Errorf("Verify with %q for %s: %v", cause, file, err)
			}
		}
	}
}

// nearlyFullFS reports little free space.
type nearlyFullFS struct{ vfs.FS }

func (nearlyFullFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 4096}, nil
}

func TestFailedCheckpointIsNotFatal(t *testing.T) {
	for name, fs := range map[string]vfs.FS{
		"too little room":  nearlyFullFS{vfs.NewMem()},
		"its directory":    failingOn(vfs.NewMem(), "state-copy", syscall.ENOSPC),
		"a file of Pebble": failingOn(vfs.NewMem(), "state-copy/gen-000001/MANIFEST", syscall.ENOSPC),
	} {
		c := config(fs)
		c.Fatal = func(err error) { t.Errorf("%s: the store stopped: %v", name, err) }
		s, entries := openWith(t, c), history(randSeed(37), 20)
		s.Apply(entries[:10])
		if err := s.Checkpoint("state-copy"); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: got %v, want a full disk", name, err)
		}
		s.Apply(entries[10:])
	}
}
