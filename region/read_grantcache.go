package region

import (
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/keyengine"
)

const (
	// maxGrantCacheBytes limits the total memory of the cached grant indexes.
	maxGrantCacheBytes = 64 << 20
	// listOverheadBytes is the estimated size of an empty grant index. An index with more than
	// maxPendingGrants pending changes is evicted, since it has not been read recently.
	listOverheadBytes = 768
	maxPendingGrants  = 4096
)

// grantCache caches one grant index per key and grantee. Invalidation is incremental: the cache
// tracks created and deleted grants, and the next reader reloads only those.
type grantCache struct {
	mu    sync.RWMutex
	size  int
	lists map[string]*grantList // by row key prefix
}

// grantList is the cached index of one grantee's grants on one key.
type grantList struct {
	mu    sync.RWMutex
	index *keyengine.GrantIndex // nil until first loaded
	size  int                   // estimated bytes; guarded by grantCache.mu

	changedMu sync.Mutex
	changed   map[string]struct{} // IDs of grants created or deleted since the last refresh
}

// A loadGrantsFunc brings index, which covers the grant rows under prefix, up to date. changed lists the
// IDs of the grants that were created or deleted since the last call.
type loadGrantsFunc func(prefix string, index *keyengine.GrantIndex, changed []string)

// candidates yields the IDs of the grants that may match query. It first calls load if the index is
// new or has pending changes.
func (c *grantCache) candidates(prefix string, query keyengine.GrantQuery, load loadGrantsFunc) iter.Seq[string] {
	return func(yield func(string) bool) {
		l := c.list(prefix)
		l.mu.RLock()
		if !l.upToDate() {
			l.mu.RUnlock()
			c.refresh(prefix, l, load)
			l.mu.RLock() // any later change is concurrent with this request
		}
		defer l.mu.RUnlock()
		l.index.Candidates(query)(yield)
	}
}

// list returns the grant list for prefix, creating it if needed so that later changes are tracked.
func (c *grantCache) list(prefix string) *grantList {
	c.mu.RLock()
	l := c.lists[prefix]
	c.mu.RUnlock()
	if l != nil {
		return l
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l = c.lists[prefix] // another reader may have created it meanwhile
	if l == nil {
		l = &grantList{changed: map[string]struct{}{}}
		if c.lists == nil {
			c.lists = map[string]*grantList{}
		}
		c.lists[prefix] = l
	}
	return l
}

// upToDate reports whether the index is loaded and has no pending changes. The caller must hold
// l.mu.
func (l *grantList) upToDate() bool {
	l.changedMu.Lock()
	defer l.changedMu.Unlock()
	return l.index != nil && len(l.changed) == 0
}

// refresh applies a grant list's pending changes to its index by calling load.
func (c *grantCache) refresh(prefix string, l *grantList, load loadGrantsFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changedMu.Lock() // clear before reading the rows, so that concurrent changes are not lost
	changed := slices.Collect(maps.Keys(l.changed))
	clear(l.changed)
	l.changedMu.Unlock()
	index := l.index
	if index == nil {
		index = new(keyengine.GrantIndex)
	}
	load(prefix, index, changed)
	l.index = index
	c.resize(prefix, l, listOverheadBytes+len(prefix)+index.Size())
}

// resize records a list's new size, and evicts all other lists if the cache exceeds its limit.
func (c *grantCache) resize(prefix string, l *grantList, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists[prefix] != l { // concurrently evicted
		return
	}
	c.size += size - l.size
	if c.size > maxGrantCacheBytes {
		clear(c.lists)
		c.lists[prefix], c.size = l, size
	}
	l.size = size
}

// invalidate marks a grant as created or deleted, so that the next reader reloads it.
func (c *grantCache) invalidate(prefix, id []byte) {
	c.mu.RLock()
	l := c.lists[string(prefix)]
	c.mu.RUnlock()
	if l == nil {
		return
	}
	l.changedMu.Lock()
	l.changed[string(id)] = struct{}{}
	n := len(l.changed)
	l.changedMu.Unlock()
	if n > maxPendingGrants {
		c.drop(prefix)
	}
}

// drop evicts a grant list. Readers that already hold the list may keep using it, because their
// requests began before the change that caused the eviction.
func (c *grantCache) drop(prefix []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.lists[string(prefix)]; l != nil {
		c.size -= l.size
		delete(c.lists, string(prefix))
	}
}

func (c *grantCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lists, c.size = nil, 0
}
