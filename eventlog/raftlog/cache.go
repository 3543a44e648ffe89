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
func (c *logCache) GetLog(index uint64, log *raft.Log) error {
	if l := c.find(index); l != nil {
		*log = *l
		return nil
	}
	return c.guard.GetLog(index, log)
}

// find returns the cached entry at index, or nil on a cache miss.
func (c *logCache) find(index uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if len(c.entries) == 0 || index < c.entries[0].Index || index > c.entries[len(c.entries)-1].Index {
		return nil
	}
	return c.entries[index-c.entries[0].Index]
}

// StoreLog implements raft.LogStore.
func (c *logCache) StoreLog(log *raft.Log) error { return c.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (c *logCache) StoreLogs(logs []*raft.Log) error {
	if err := c.guard.StoreLogs(logs); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range logs {
		if n := len(c.entries); n > 0 && l.Index != c.entries[n-1].Index+1 {
			c.evict(n)
		}
		c.entries = append(c.entries, l)
		c.bytes += len(l.Data)
		for c.bytes > cacheBytes {
			c.evict(1)
		}
	}
	return nil
}

// DeleteRange implements raft.LogStore. It releases the cache lock before the disk write, so that
// reads are not blocked.
func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	c.evict(len(c.entries))
	c.mu.Unlock()
	return c.guard.DeleteRange(first, last)
}

// evict removes the n oldest entries from the cache. The caller must hold c.mu.
func (c *logCache) evict(n int) {
	for i, l := range c.entries[:n] {
		c.bytes -= len(l.Data)
		c.entries[i] = nil // do not pin the entry through the backing array
	}
	c.entries = c.entries[n:]
}
