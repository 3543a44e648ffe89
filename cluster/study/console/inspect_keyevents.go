package console

import (
	"context"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// maxKeyCaches is the number of keys whose events are kept.
const maxKeyCaches = 16

// eventCaches holds the index of all events, and one for each key that was recently shown. The nodes select a key's
// events without decoding the others, so a key's page does not pay for the size of its Regions.
type eventCaches struct {
	all eventCache

	mu    sync.Mutex
	logs  string // the logIdentity that byKey was read from
	byKey map[string]*eventCache
}

// serve returns a handler that calls list on the smallest index that has what a request selects.
func (c *eventCaches) serve(list func(*eventCache, inspectRequest) (any, error)) func(inspectRequest) (any, error) {
	return func(r inspectRequest) (any, error) { return list(c.cacheFor(r), r) }
}

func (c *eventCaches) cacheFor(r inspectRequest) *eventCache {
	key := r.keyFilter()
	if !arn.ValidKeyID(key) || r.query.Get("cause") != "" {
		return &c.all
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	logs := logIdentity(r.cluster.Layout)
	if logs != c.logs || (c.byKey[key] == nil && len(c.byKey) == maxKeyCaches) {
		c.logs = logs
		c.byKey = map[string]*eventCache{}
	}
	if c.byKey[key] == nil {
		c.byKey[key] = &eventCache{key: key}
	}
	return c.byKey[key]
}

// readKey is [logCursor.read] for one key. It starts after the records that earlier calls have searched.
func (cur *logCursor) readKey(ctx context.Context, node eventSource, head uint64) (events []adminapi.Event) {
	if head <= cur.searched {
		return nil
	}
	searched := head
	query := adminapi.EventQuery{Key: cur.key, From: cur.searched + 1, Raft: true, Lives: true}
	for e, err := range node.Events(ctx, query) {
		if err != nil {
			cur.err = err
			return nil
		}
		events = append(events, e)
		searched = max(searched, e.Seq)
	}
	cur.searched = searched
	return events
}
