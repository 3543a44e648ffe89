package region_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/regiontest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestSizes measures an on-disk Region as it grows: CreateKey latency, snapshot size and duration,
// the snapshot's effect on writes, restart and restore times, and peak memory. Half of the keys
// have an alias and a tenth have a grant. It asserts only that writes continue during a snapshot
// and that a restore reproduces the state.
func TestSizes(t *testing.T) {
	sizetest.Slow(t)
	counts := []int{1000}
	if sizetest.IsLong(t) {
		largest := sizetest.Budget(t, 1_000_000)
		counts = []int{largest / 100, largest / 10, largest}
	}
	dir := t.TempDir()
	ring, err := keyring.New("cluster", place.Region, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := regiontest.New(t, regiontest.Config{Dir: filepath.Join(dir, "state"), Ring: ring, Place: place, Regions: []string{place.Region}})
	for _, n := range counts {
		filled := clocked(func() { c.Grow(n) })
		t.Logf("filled up in %v: %s", filled.Round(time.Second), measureSize(t, c, dir))
	}
	c.Close()
	if sizetest.IsLong(t) {
		return // replaying the log of a million keys takes minutes
	}
	report, err := statedb.Verify(nil, filepath.Join(dir, "state"), region.Domain{Place: place}, nil)
	if err != nil || len(report.Problems) > 0 {
		t.Errorf("state does not match its log: %+v, %v", report, err)
	}
}

// measureSize takes TestSizes' measurements at l's current size and returns them as one line.
func measureSize(t *testing.T, l *regiontest.LargeRegion, dir string) string {
	quiet := l.Writes(func(i int) bool { return i < 500 })
	path, done := filepath.Join(dir, "snapshot"), make(chan int64)
	largest := peakMemory()
	snap, err := l.Store.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	at, keys, start := l.Store.Meta(), l.Keys, time.Now()
	var took time.Duration
	go func() {
		size := saveSnapshot(t, path, snap)
		took = time.Since(start)
		done <- size
	}()
	var size int64
	concurrent := l.Writes(func(int) bool {
		select {
		case size = <-done:
			return false
		default:
			return true
		}
	})
	memory := largest()
	snap.Release()
	if l.Store.Meta().Seq == at.Seq {
		t.Errorf("%d keys: no writes completed during the snapshot", keys)
	}
	disk := l.Store.Stats().DiskBytes
	l.Close()
	restored := restoreSnapshot(t, l.StoreConfig(filepath.Join(dir, "new")), path, at)
	opened := measured(l.Open)
	return fmt.Sprintf("%d keys, %d records, %d MiB on disk; CreateKey p50 %v p99 %v; "+
		"snapshot of %d MiB written in %v with at most %d MiB of memory, checked in %v with %d, restored in %v with %d; start from local files %v with %d; "+
		"a write is applied in p50 %v p99 %v worst %v of %d, beside the snapshot p50 %v p99 %v worst %v of %d (p99 × %.1f)",
		keys, at.Seq, disk>>20, quiet.Creating.At(0.5), quiet.Creating.At(0.99),
		size>>20, rounded(took), memory, rounded(restored[0].took), restored[0].memory, rounded(restored[1].took), restored[1].memory, rounded(opened.took), opened.memory,
		quiet.Applying.At(0.5), quiet.Applying.At(0.99), quiet.Applying.At(1), len(quiet.Applying),
		concurrent.Applying.At(0.5), concurrent.Applying.At(0.99), concurrent.Applying.At(1), len(concurrent.Applying),
		float64(concurrent.Applying.At(0.99))/float64(quiet.Applying.At(0.99)))
}

func openStore(t *testing.T, c statedb.Config) statedb.Store {
	t.Helper()
	s, err := statedb.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func closeStore(t *testing.T, s statedb.Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func saveSnapshot(t *testing.T, path string, snap eventlog.Snapshot) int64 {
	f, err := os.Create(path)
	if err != nil {
		t.Error(err)
		return 0
	}
	defer f.Close()
	size, err := snap.WriteTo(f)
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		t.Error(err)
	}
	return size
}

// measurement is the duration and peak memory of one phase.
type measurement struct {
	took   time.Duration
	memory int64 // MiB
}

func measured(f func()) (s measurement) {
	largest := peakMemory()
	s.took = clocked(f)
	s.memory = largest()
	return s
}

// restoreSnapshot checks and then restores a snapshot, as a follower would, and measures both
// phases.
func restoreSnapshot(t *testing.T, c statedb.Config, path string, want statedb.Meta) (steps [2]measurement) {
	t.Helper()
	defer os.RemoveAll(c.Dir)
	s := openStore(t, c)
	defer closeStore(t, s)
	for i, take := range []func(io.Reader) error{s.Check, s.Restore} {
		file, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		steps[i] = measured(func() { err = take(file) })
		if err := errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if s.Meta() != want {
		t.Errorf("restored to %+v, want %+v", s.Meta(), want)
	}
	return steps
}

// peakMemory resets the process's peak resident set size and returns a function that reads it in
// MiB, or 0 if the kernel does not report it.
func peakMemory() func() int64 {
	debug.FreeOSMemory()                                      // release memory left over from earlier phases
	_ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) // resets VmHWM; best effort
	return func() int64 {
		status, _ := os.ReadFile("/proc/self/status")
		m := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)
		if m == nil {
			return 0
		}
		kib, _ := strconv.ParseInt(string(m[1]), 10, 64) // the regexp matched only digits
		return kib >> 10
	}
}

func rounded(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }

func clocked(f func()) time.Duration {
	start := time.Now()
	f()
	return time.Since(start)
}
