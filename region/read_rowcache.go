package region

import (
	"iter"
	"sync"

	"github.com/meridian-kms/meridian/internal/tuning"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// maxRowCacheBytes limits the estimated memory of the decoded rows in a rowCache.
const maxRowCacheBytes = 64 << 20

const typicalKeyBytes = 4 << 10 // in the cache

// rowCache caches decoded rows and grant indexes for the latest state. The store invalidates
// changed rows after they become readable but before it reports the log record as applied, so a
// client never reads a cached row older than an acknowledged write.
type rowCache struct {
	rows   rows.Reader
	place  keyengine.Place
	grants grantCache

	mu         sync.RWMutex
	decoded    map[string]keyengine.Decoded // by row key
	size       int                          // estimated bytes in decoded
	generation uint64                       // incremented on every invalidation
}

var _ keyengine.RowCache = (*rowCache)(nil)

// Row returns a decoded row, calling decode on a cache miss. It implements keyengine.RowCache.
func (c *rowCache) Row(key []byte, decode func(key, row []byte) any) keyengine.Decoded {
	c.mu.RLock()
	d, ok := c.decoded[string(key)]
	asOf := c.generation
	c.mu.RUnlock()
	if ok {
		return d
	}
	if row, found := c.rows.Get(key); found {
		d = keyengine.Decoded{Row: row, Value: decode(key, row)}
	}
	c.put(key, d, asOf)
	return d
}

// put caches a row that was read at generation asOf. It discards the row if an invalidation has
// happened since, because the row may be stale.
func (c *rowCache) put(key []byte, d keyengine.Decoded, asOf uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, cached := c.decoded[string(key)]; cached || c.generation != asOf {
		return
	}
	size := sizeOf(key, d)
	if c.decoded == nil || c.size+size > tuning.Min(tuning.Overrides.CachedKeys*typicalKeyBytes, maxRowCacheBytes) {
		c.decoded, c.size = map[string]keyengine.Decoded{}, 0
	}
	c.decoded[string(key)] = d
	c.size += size
}

// sizeOf estimates the bytes used by a cached row and its decoded value.
func sizeOf(key []byte, d keyengine.Decoded) int { return len(key) + 4*len(d.Row) + 512 }

// Candidates yields the IDs of the grantee's grants on key that may match the query. It implements
// keyengine.RowCache.
func (c *rowCache) Candidates(key keyengine.Ref, grantee string, query keyengine.GrantQuery) iter.Seq[string] {
	load := func(prefix string, index *keyengine.GrantIndex, changed []string) {
		c.loadGrants(key, prefix, index, changed)
	}
	return c.grants.candidates(keyengine.GrantsOf(key, grantee), query, load)
}

// loadGrants reloads the changed grants into index, or all grants under prefix if index is empty.
func (c *rowCache) loadGrants(key keyengine.Ref, prefix string, index *keyengine.GrantIndex, changed []string) {
	view := keyengine.NewView(c.rows, c.place)
	if index.Len() == 0 {
		for row := range c.rows.Scan([]byte(prefix), nil) {
			changed = append(changed, string(row[len(prefix):]))
		}
	}
	for _, id := range changed {
		if g, ok := view.Grant(keyengine.GrantRef{Key: key, ID: id}); ok {
			index.Put(id, g)
		} else {
			index.Remove(id)
		}
	}
}

// invalidate evicts the rows that a log record changed.
func (c *rowCache) invalidate(rows [][]byte) {
	c.mu.Lock()
	c.generation++
	for _, row := range rows {
		if d, ok := c.decoded[string(row)]; ok {
			c.size -= sizeOf(row, d)
			delete(c.decoded, string(row))
		}
	}
	c.mu.Unlock()
	for _, row := range rows {
		if prefix, id, ok := keyengine.GranteeOfRow(row); ok {
			c.grants.invalidate(prefix, id)
		}
	}
}

// clear empties the cache after a snapshot restore replaces the state.
func (c *rowCache) clear() {
	c.mu.Lock()
	c.generation++
	c.decoded, c.size = nil, 0
	c.mu.Unlock()
	c.grants.clear()
}
