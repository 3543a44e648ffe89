package statedb

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestStorageFails checks that the first failed disk read or write calls Config.Fatal, and that the
// operation never returns.
func TestStorageFails(t *testing.T) {
	writes := []errorfs.OpKind{errorfs.OpFileWrite, errorfs.OpFileSync, errorfs.OpFileSyncData}
	full := append(writes[:3:3], errorfs.OpCreate)
	for _, c := range []struct {
		name  string
		kinds []errorfs.OpKind
		err   error
		use   func(s *pebbleStore)
	}{
		{"disk full", full, syscall.ENOSPC, applyUntilFailure},
		{"write error", writes, syscall.EIO, applyUntilFailure},
		{"read error", []errorfs.OpKind{errorfs.OpFileRead, errorfs.OpFileReadAt}, syscall.EIO, func(s *pebbleStore) { dump(s) }},
	} {
		var failing atomic.Bool
		mem := vfs.NewMem()
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if failing.Load() && slices.Contains(c.kinds, op.Kind) {
				return c.err
			}
			return nil
		}))
		reasons := make(chan error, 1)
		cfg := config(fs)
		cfg.Fatal = func(err error) {
			reasons <- err
			select {} // block forever to mimic os.Exit; this leaks the goroutine
		}
		s, err := openStore(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 400 { // enough rows to fill SSTables
			s.Apply([]eventlog.Entry{{Index: uint64(i + 1), Term: 1, Data: logtest.AddTo(1, fmt.Sprint("row", i))}})
		}
		g := s.acquire()
		if err := g.db.Flush(); err != nil {
			t.Fatal(err)
		}
		s.cache.Unref() // drop the block cache so that reads go to disk
		s.cache = pebble.NewCache(0)
		failing.Store(true)
		returned := make(chan bool, 1)
		go func() {
			c.use(s)
			returned <- true
		}()
		select {
		case err := <-reasons:
			if !errors.Is(err, c.err) {
				t.Errorf("%s: fatal %v", c.name, err)
			}
		case <-returned:
			t.Errorf("%s: the failure was not noticed", c.name)
		}
	}
}

// TestSyncFailsDuringOpen fails each sync of Open in turn. Pebble panics in a background goroutine if it sees
// the error of a directory's sync.
func TestSyncFailsDuringOpen(t *testing.T) {
	mem := vfs.NewCrashableMem()
	open(t, mem).Apply(history(randSeed(20), 50))
	for failAt := int64(1); ; failAt++ {
		var syncs atomic.Int64
		disk := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
		cfg := config(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
			if isSync && syncs.Add(1) == failAt {
				return syscall.EIO
			}
			return nil
		})))
		exits, returned := make(chan error, 1), make(chan error, 1)
		cfg.Fatal = func(err error) {
			exits <- err
			select {} // block forever to mimic os.Exit; this leaks the goroutine
		}
		go func() {
			s, err := openStore(cfg)
			if err == nil {
				err = s.Close()
			}
			returned <- err
		}()
		select {
		case err := <-exits:
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("sync %d: fatal %v", failAt, err)
			}
		case err := <-returned:
			if err != nil || failAt == 1 || syncs.Load() >= failAt {
				t.Errorf("sync %d of %d failed without an exit, and Open returned %v", failAt, syncs.Load(), err)
			}
			return
		}
	}
}

// applyUntilFailure applies enough data to hit an injected disk failure.
func applyUntilFailure(s *pebbleStore) {
	from := s.Applied().Index
	for i := range uint64(100_000) {
		s.Apply([]eventlog.Entry{{Index: from + i + 1, Term: 1, Data: logtest.AddTo(1, strings.Repeat("x", 1000))}})
	}
}

// TestPowerLoss checks that a power loss leaves a consistent earlier state, and that replaying the
// log then reproduces the state of a store that never crashed.
func TestPowerLoss(t *testing.T) {
	sizetest.Slow(t)
	entries := history(randSeed(20), 300)
	whole := open(t, vfs.NewMem())
	whole.Apply(entries)
	behind := 0
	for seed := range uint64(25) {
		r := rand.New(rand.NewPCG(seed, 4))
		fs := vfs.NewCrashableMem()
		for at := 0; at < len(entries); {
			s, err := openStore(config(fs))
			if err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			if d := recomputed(s); d != s.Meta().Digest {
				t.Fatalf("seed %d: digest %s, rows have %s", seed, s.Meta().Digest, d)
			}
			applied := s.Applied().Index
			back := slices.IndexFunc(entries, func(e eventlog.Entry) bool { return e.Index > applied })
			if back < at {
				behind++
			}
			at = min(len(entries), at+20+r.IntN(60))
			apply(s, entries[back:at], r)
			crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: r.IntN(101), RNG: r})
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			fs = crashed
		}
		s := open(t, fs)
		s.Apply(entries)
		if s.Meta() != whole.Meta() {
			t.Errorf("seed %d: %+v, want %+v", seed, s.Meta(), whole.Meta())
		}
	}
	if behind == 0 {
		t.Error("test setup failed: no power loss dropped any writes")
	}
}

// BenchmarkApply measures applying one record with two counter updates per batch.
func BenchmarkApply(b *testing.B) {
	c := config(nil)
	c.Dir, c.MemTableBytes = b.TempDir()+"/state", 0
	s := openWith(b, c)
	entry := logtest.AddTo(1, "a", "b")
	b.ReportAllocs()
	var index uint64
	for b.Loop() {
		index++
		s.Apply([]eventlog.Entry{{Index: index, Term: 1, Data: entry}})
	}
}

// BenchmarkGet measures a point lookup.
func BenchmarkGet(b *testing.B) {
	s := filled(b, vfs.NewMem(), randSeed(1), 400)
	b.ReportAllocs()
	for b.Loop() {
		if _, ok := s.Get([]byte("k/all")); !ok {
			b.Fatal("row is gone")
		}
	}
}
