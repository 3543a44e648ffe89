package statedb

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestDamage corrupts, truncates or deletes a random file of the store: an SSTable, the write-ahead
// log, MANIFEST, OPTIONS, a marker or CURRENT. The store must either fail with a one-line error or
// hold exactly the state after some log entry, from which Raft can catch it up. Every start must have the
// same outcome, and one that fails must change no file.
func TestDamage(t *testing.T) {
	sizetest.Slow(t)
	seeds := sizetest.Budget(t, 130)
	entries := history(randSeed(31), 400)
	for _, c := range []struct {
		name   string
		closed bool
	}{{"a store that was closed", true}, {"a store whose process was killed", false}} {
		fs := agedStore(t, entries, c.closed)
		files := filesUnder(t, fs, "state")
		tally := map[string]*[2]int{} // per file type: {detected, harmless}
		for seed := range seeds {
			r := rand.New(rand.NewPCG(uint64(seed), 31))
			name := files[seed%len(files)]
			copied := vfs.NewMem()
			copyFiles(t, fs, copied, files)
			how := corruptFile(t, copied, name, r)
			kind := kindOf(name)
			if tally[kind] == nil {
				tally[kind] = new([2]int)
			}
			before := imageOf(t, copied)
			got, err := readAll(copied)
			for start := 2; start <= 3; start++ {
				again, againErr := readAll(copied)
				if (againErr == nil) != (err == nil) || !maps.Equal(again.rows, got.rows) {
					t.Errorf("%s, seed %d: %s, %s: start 1: %v; start %d: %v", c.name, seed, name, how, err, start, againErr)
				}
			}
			if err != nil {
				if !maps.Equal(imageOf(t, copied), before) || fileerr.Inaccessible(err) {
					t.Errorf("%s, seed %d: %s, %s: files changed, or no damage reported: %v", c.name, seed, name, how, err)
				}
				tally[kind][0]++
				if strings.Contains(err.Error(), "\n") {
					t.Errorf("%s, seed %d: %s, %s: more than one line: %v", c.name, seed, name, how, err)
				}
				continue
			}
			tally[kind][1]++
			if want := rowsAt(t, entries, got.meta); !maps.Equal(got.rows, want) {
				t.Errorf("%s, seed %d: %s, %s: opened at record %d with wrong contents: %d rows, want %d",
					c.name, seed, name, how, got.meta.Seq, len(got.rows), len(want))
			}
		}
		for _, kind := range slices.Sorted(maps.Keys(tally)) {
			t.Logf("%s: %s: detected %d, harmless %d", c.name, kind, tally[kind][0], tally[kind][1])
			if tally[kind][0] == 0 && kind != "LOCK" && kind != "OPTIONS" && kind != ".log" {
				t.Errorf("%s: corruption of %s was never detected", c.name, kind)
			}
		}
	}
}

// TestTruncatedManifest checks that Open detects the gap in the event log that results when a
// truncated MANIFEST drops tables and Pebble replays its write-ahead log over the rest.
func TestTruncatedManifest(t *testing.T) {
	entries := history(randSeed(32), 250)
	disk := vfs.NewCrashableMem()
	s := open(t, disk)
	for _, part := range [][]eventlog.Entry{entries[:100], entries[100:200], entries[200:]} {
		s.Apply(part)
		if len(part) == 100 {
			if err := s.current.Load().db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	fs := cloneAfterKill(disk)
	files := filesUnder(t, fs, "state")
	manifest := files[slices.IndexFunc(files, func(path string) bool { return kindOf(path) == "MANIFEST" })]
	whole := contentsOf(t, fs, manifest)
	holes := 0
	for n := 0; n < len(whole); n += 3 {
		copied := vfs.NewMem()
		copyFiles(t, fs, copied, files)
		rewriteFile(t, copied, manifest, whole[:n])
		switch got, err := readAll(copied); {
		case err != nil && strings.Contains(err.Error(), "damaged: record"):
			holes++
		case err == nil && !maps.Equal(got.rows, rowsAt(t, entries, got.meta)):
			t.Errorf("MANIFEST truncated to %d of %d bytes: opened at record %d with wrong rows", n, len(whole), got.meta.Seq)
		}
	}
	if holes == 0 {
		t.Error("test setup failed: no truncation produced a gap")
	}
}

// agedStore returns the files of a store with flushed and compacted tables and an unflushed
// write-ahead log.
func agedStore(t *testing.T, entries []eventlog.Entry, closed bool) vfs.FS {
	t.Helper()
	disk := vfs.NewCrashableMem()
	s, err := openStore(config(disk))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(entries); i += 10 {
		s.Apply(entries[i : i+10])
		if i%60 == 50 {
			if err := s.current.Load().db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		if i == 200 {
			if err := s.current.Load().db.Compact(t.Context(), []byte("a"), []byte("z"), false); err != nil {
				t.Fatal(err)
			}
		}
	}
	left := cloneAfterKill(disk)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if closed {
		left = cloneAfterKill(disk)
	}
	return left
}

// cloneAfterKill returns the disk as it would be after kill -9, with all unsynced writes intact.
func cloneAfterKill(disk *vfs.MemFS) *vfs.MemFS {
	return disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// contents is a full dump of a store.
type contents struct {
	meta Meta
	rows map[string]string
}

// readAll opens a store and reads every row, converting a call to Config.Fatal into an error.
func readAll(fs vfs.FS) (contents, error) {
	type outcome struct {
		contents
		err error
	}
	over := make(chan outcome, 2)
	c := config(fs)
	c.Fatal = func(err error) {
		over <- outcome{err: err}
		select {} // block forever to mimic os.Exit; this leaks the goroutine
	}
	go func() {
		s, err := openStore(c)
		if err != nil {
			over <- outcome{err: err}
			return
		}
		got := contents{s.Meta(), dump(s)}
		over <- outcome{got, s.Close()}
	}()
	o := <-over
	return o.contents, o.err
}

// rowsAt returns the expected rows of a store that has applied entries up to position m.
func rowsAt(t *testing.T, entries []eventlog.Entry, m Meta) map[string]string {
	t.Helper()
	s := open(t, vfs.NewMem())
	s.Apply(slices.DeleteFunc(slices.Clone(entries), func(e eventlog.Entry) bool { return e.Index > m.Index }))
	if s.Meta() != m {
		t.Errorf("position %+v, want %+v", m, s.Meta())
	}
	return dump(s)
}

// kindOf returns the type of a Pebble file: its name without the numbers.
func kindOf(path string) string {
	base := path[strings.LastIndexByte(path, '/')+1:]
	if dot := strings.IndexByte(base, '.'); dot > 0 && base[0] >= '0' && base[0] <= '9' {
		return base[dot:]
	}
	kind, _, _ := strings.Cut(base, "-")
	if strings.HasPrefix(kind, "marker.") {
		kind = strings.Join(strings.Split(kind, ".")[:2], ".")
	}
	return kind
}

func filesUnder(t *testing.T, fs vfs.FS, dir string) (files []string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			files = append(files, filesUnder(t, fs, path)...)
		} else {
			files = append(files, path)
		}
	}
	slices.Sort(files)
	return files
}

func copyFiles(t *testing.T, from, to vfs.FS, files []string) {
	t.Helper()
	for _, path := range files {
		rewriteFile(t, to, path, contentsOf(t, from, path))
	}
}

func contentsOf(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func rewriteFile(t *testing.T, fs vfs.FS, path string, b []byte) {
	t.Helper()
	err := fs.MkdirAll(fs.PathDir(path), 0o700)
	var f vfs.File
	if err == nil {
		f, err = fs.Create(path, vfs.WriteCategoryUnspecified)
	}
	if err == nil {
		_, err = f.Write(slices.Clone(b)) // in race builds, MemFS overwrites the buffer that it is given
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// corruptFile corrupts or deletes a file at random and returns a description of the change.
func corruptFile(t *testing.T, fs vfs.FS, path string, r *rand.Rand) (how string) {
	t.Helper()
	b := contentsOf(t, fs, path)
	kind := r.IntN(8)
	if kind == 0 || len(b) == 0 {
		if err := fs.Remove(path); err != nil {
			t.Fatal(err)
		}
		return "gone"
	}
	at := r.IntN(len(b))
	switch kind {
	case 1:
		b, how = b[:at], fmt.Sprintf("truncated at %d of %d", at, len(b))
	case 2:
		clear(b[at&^511 : min(len(b), at&^511+512)])
		how = fmt.Sprintf("sector at %d of %d wiped", at&^511, len(b))
	case 3:
		b[at] ^= byte(1 + r.IntN(255))
		how = fmt.Sprintf("byte %d of %d overwritten", at, len(b))
	default:
		bit := r.IntN(8)
		b[at] ^= 1 << bit
		how = fmt.Sprintf("bit %d of byte %d of %d flipped", bit, at, len(b))
	}
	rewriteFile(t, fs, path, b)
	return how
}
