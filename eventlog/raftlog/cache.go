package raftlog

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cacheBytes limits the total size of the log entries cached in memory.
const cacheBytes = 1 << 20

// logCache is a raft.LogStore that caches the newest entries, which the leader reads to replicate
// and followers read to apply. It replaces raft.LogCache, which limits the entry count, because
// entry sizes vary a thousandfold.
type logCache struct {
	*guard
	mu      sync.RWMutex
	entries []*raft.Log // contiguous, in index order
	bytes   int
}

// GetLog implements raft.LogStore.
func (r *logCache) GetLog(index uint64, log *raft.Log) error {
	if l := r.find(index); l != nil {
		*log = *l
		return nil
	}
	return r.guard.GetLog(index, log)
}

// find returns the cached entry at index, or nil on a cache miss.
func (r *logCache) find(index uint64) *raft.Log {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if len(r.entries) == 0 || index < r.entries[0].Index || index > r.entries[len(r.entries)-1].Index {
		return nil
	}
	return r.entries[index-r.entries[0].Index]
}

// StoreLog implements raft.LogStore.
func (r *logCache) StoreLog(log *raft.Log) error { return r.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (r *logCache) StoreLogs(logs []*raft.Log) error {
	if err := r.guard.StoreLogs(logs); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if n := len(r.entries); n > 0 && l.Index != r.entries[n-1].Index+1 {
			r.evict(n)
		}
		r.entries = append(r.entries, l)
		r.bytes += len(l.Data)
		for r.bytes > cacheBytes {
			r.evict(1)
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore. It releases the cache lock before the disk write, so that
// reads are not blocked.
func (r *logCache) DeleteRange(first, last uint64) error {
	r.mu.Lock()
	r.evict(len(r.entries))
	r.mu.Unlock()
	return r.guard.DeleteRange(first, last)
}

// evict removes the n oldest entries from the cache. The caller must hold r.mu.
func (r *logCache) evict(n int) {
	for i, l := range r.entries[:n] {
		r.bytes -= len(l.Data)
		r.entries[i] = nil // do not pin the entry through the backing array
	}
	r.entries = r.entries[n:]
}
