package raftlog

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// faulty is a Raft store whose StoreLogs returns an injected error or panics.
type faulty struct {
	*raft.InmemStore
	err   error
	panic any
}

func (f *faulty) StoreLogs(logs []*raft.Log) error {
	if f.panic != nil {
		panic(f.panic)
	}
	if f.err != nil {
		return f.err
	}
	return f.InmemStore.StoreLogs(logs)
}

// TestGuard checks that the first disk failure is reported exactly once and fails all later calls,
// and that "not found" is not treated as a failure.
func TestGuard(t *testing.T) {
	broken := errors.New("input/output error")
	for _, c := range []struct {
		name  string
		store faulty
		fails bool
	}{
		{"sound", faulty{}, false},
		{"error", faulty{err: broken}, true},
		{"panic", faulty{panic: "page 7 already freed"}, true},
	} {
		c.store.InmemStore = raft.NewInmemStore()
		var reported []error
		g := &guard{logs: &c.store, stable: c.store, fatal: func(err error) { reported = append(reported, err) }}
		if err := g.GetLog(7, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("%s: read of an absent entry: %v", c.name, err)
		}
		if _, err := g.Get([]byte("absent")); err == nil || err.Error() != "not found" {
			t.Errorf("%s: read of an absent value: %v", c.name, err)
		}
		if err := g.StoreLog(&raft.Log{Index: 1}); (err != nil) != c.fails {
			t.Errorf("%s: write: %v", c.name, err)
		}
		if len(reported) > 0 != c.fails {
			t.Errorf("%s: reported %v", c.name, reported)
		}
		c.store.err, c.store.panic = nil, nil // the disk recovers, but the guard must keep failing
		if err := g.SetUint64([]byte("k"), 1); (err != nil) != c.fails {
			t.Errorf("%s: subsequent write: %v", c.name, err)
		}
		if _, err := g.LastIndex(); (err != nil) != c.fails {
			t.Errorf("%s: subsequent read: %v", c.name, err)
		}
		if len(reported) > 1 {
			t.Errorf("%s: reported more than once: %v", c.name, reported)
		}
	}
}

// TestOperationsWaitForFatal checks that Raft sees no error, on which it might panic, while the process
// is exiting.
func TestOperationsWaitForFatal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &faulty{InmemStore: raft.NewInmemStore(), err: errors.New("input/output error")}
		g := &guard{logs: store, stable: store, fatal: func(error) { time.Sleep(time.Second) }}
		started := time.Now()
		go func() { _ = g.StoreLog(&raft.Log{Index: 1}) }()
		synctest.Wait()
		if err := g.SetUint64([]byte("k"), 1); err == nil || time.Since(started) != time.Second {
			t.Errorf("the next write returned %v after %v", err, time.Since(started))
		}
	})
}

// TestReadAfterCloseIsNotFatal covers Raft's metrics goroutine, which may read the log after
// shutdown. Such a read must not be reported as a disk failure.
func TestReadAfterCloseIsNotFatal(t *testing.T) {
	bolt, err := openBolt(filepath.Join(t.TempDir(), "raft.db"), new(bbolt.Options), false)
	if err != nil {
		t.Fatal(err)
	}
	g := &guard{logs: bolt, stable: bolt, fatal: func(err error) { t.Errorf("unexpected fatal error: %v", err) }}
	if err := (&stores{failStop: g, bolt: bolt}).close(); err != nil {
		t.Fatal(err)
	}
	if _, err := g.FirstIndex(); err == nil {
		t.Error("read from a closed log succeeded")
	}
}
