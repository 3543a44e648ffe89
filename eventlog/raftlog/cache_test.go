package raftlog

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"
)

// TestLogCache applies random appends and truncations and checks that the cache matches the
// underlying store and stays within its size limit.
func TestLogCache(t *testing.T) {
	store, r := raft.NewInmemStore(), rand.New(rand.NewPCG(1, 2))
	log := &logCache{guard: &guard{logs: store, stable: store, fatal: func(err error) { t.Fatal(err) }, needSnapshot: make(chan struct{})}}
	var first, last uint64 = 1, 0
	for range 300 {
		switch r.IntN(12) {
		case 0: // compact a prefix, as after a snapshot
			if to := first + r.Uint64N(last-first+2); to > first && to <= last {
				if err := log.DeleteRange(first, to-1); err != nil {
					t.Fatal(err)
				}
				first = to
			}
		case 1: // truncate a suffix that conflicts with a new leader
			if from := first + r.Uint64N(last-first+2); from > first && from <= last {
				if err := log.DeleteRange(from, last); err != nil {
					t.Fatal(err)
				}
				last = from - 1
			}
		default:
			var entries []*raft.Log
			for range 1 + r.IntN(3) {
				last++
				size := r.IntN(1 << r.IntN(19))
				if r.IntN(40) == 0 {
					size += cacheBytes
				}
				entries = append(entries, &raft.Log{Index: last, Term: r.Uint64(), Data: make([]byte, size)})
			}
			if err := log.StoreLogs(entries); err != nil {
				t.Fatal(err)
			}
		}
		kept := 0
		for _, l := range log.entries {
			kept += len(l.Data)
		}
		if kept != log.bytes || kept > cacheBytes {
			t.Fatalf("cache holds %d bytes and reports %d; limit is %d", kept, log.bytes, cacheBytes)
		}
		for i := max(last, 5) - 5; i <= last+1; i++ {
			var got, want raft.Log
			err := log.GetLog(i, &got)
			if there := i >= first && i <= last; there != (err == nil) || !there && !errors.Is(err, raft.ErrLogNotFound) {
				t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
			}
			if err == nil {
				if err := log.guard.GetLog(i, &want); err != nil || got.Term != want.Term || !bytes.Equal(got.Data, want.Data) {
					t.Fatalf("cached entry %d differs from the store: %v", i, err)
				}
			}
		}
	}
}

// TestCacheReadsDoNotBlockOnDisk checks that the cache is unlocked during disk writes, so that a
// leader with a slow disk can keep replicating.
func TestCacheReadsDoNotBlockOnDisk(t *testing.T) {
	store, writes := raft.NewInmemStore(), 0
	log := &logCache{guard: &guard{logs: store, stable: store, fatal: func(err error) { t.Fatal(err) }, needSnapshot: make(chan struct{})}}
	log.onWrite = func(op string) {
		writes++
		if !log.mu.TryRLock() {
			t.Fatalf("%s: cache is locked during a disk write", op)
		}
		log.mu.RUnlock()
	}
	if err := errors.Join(log.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}), log.DeleteRange(1, 1)); err != nil || writes != 4 {
		t.Errorf("got error %v and %d OnWrite calls, want nil and 4", err, writes)
	}
}
