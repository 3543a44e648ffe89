package console

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/adminapi"
)

const (
	// maxOverviewKeys is the number of rows that the overview receives. The inspector pages through
	// all keys.
	maxOverviewKeys = 400
	// minReloadKeys is the number of changed keys from which listing a whole Region can be cheaper
	// than reading them one by one.
	minReloadKeys = 50
	// keyCursorRecords is how far back a new cursor looks for an event to anchor on.
	keyCursorRecords = 100
)

// keySource is the part of a node's admin API that the key cache reads.
type keySource interface {
	eventSource
	EveryKey(ctx context.Context, atMillis int64) iter.Seq2[adminapi.KeyListing, error]
	Key(ctx context.Context, id string, at adminapi.KeyQuery) (adminapi.KeyState, error)
}

// regionKeys mirrors the keys of one Region. It lists them once, and then follows the event log and
// rereads only the keys that changed.
type regionKeys struct {
	cursor logCursor
	states map[string][]adminapi.KeyState // by key ID, one per account; nil until listed
	// lastKnown is the latest value of states that was not nil. A Region that is down keeps these rows.
	lastKnown map[string][]adminapi.KeyState
}

// refresh brings the mirror up to date with a node whose last record is head. It returns
// the keys that the new events changed, and whether it listed the Region again.
func (rk *regionKeys) refresh(
	ctx context.Context, node keySource, head uint64,
) (changed []client.KeyName, reloaded bool, err error) {
	if rk.states != nil && rk.cursor.last.Seq > 0 {
		changed = rk.changedKeys(rk.cursor.read(ctx, node, head))
		few := len(changed) < max(minReloadKeys, len(rk.states)/10)
		if few && rk.cursor.err == nil && !rk.cursor.stale && rk.reread(ctx, node, changed) == nil {
			return changed, false, nil
		}
	}
	// Position the cursor first, so that a change during the listing is read again, not missed.
	rk.states, rk.cursor = nil, logCursor{window: keyCursorRecords}
	recent := rk.changedKeys(rk.cursor.read(ctx, node, head))
	if rk.cursor.err != nil {
		return nil, true, rk.cursor.err
	}
	return append(changed, recent...), true, rk.list(ctx, node)
}

// changedKeys returns the distinct keys that events changed, in log order. Keys that lost an alias come last.
func (rk *regionKeys) changedKeys(events []adminapi.Event) (keys []client.KeyName) {
	seen := map[client.KeyName]bool{}
	add := func(account, id string) {
		key := client.KeyName{Account: account, ID: id}
		if id != "" && !seen[key] {
			seen[key] = true
			keys = append(keys, key)
		}
	}

	type alias struct{ Account, Name string }
	aliases := map[alias]bool{} // that were moved or deleted
	for _, e := range events {
		data := logevent.Decode(&e)
		if data.Type == logevent.KeyUsed {
			continue
		}
		add(e.Account, e.Key)
		if data.Type != logevent.AliasUpdated && data.Type != logevent.AliasDeleted {
			continue
		}
		aliases[alias{data.Account, "alias/" + strings.TrimPrefix(data.Name, "alias/")}] = true
	}
	if len(aliases) == 0 {
		return keys
	}

	for id, states := range rk.states { // an alias event does not name the key that lost the alias
		for _, s := range states {
			lost := func(name string) bool { return aliases[alias{s.Shared.Account, name}] }
			if s.Known && slices.ContainsFunc(s.Own.Aliases, lost) {
				add(s.Shared.Account, id)
			}
		}
	}
	return keys
}

// reread updates the given keys.
func (rk *regionKeys) reread(ctx context.Context, node keySource, keys []client.KeyName) error {
	for _, key := range keys {
		state, err := node.Key(ctx, key.ID, adminapi.KeyQuery{Account: key.Account})
		if err != nil {
			return err
		}
		ofOtherAccounts := slices.DeleteFunc(rk.states[key.ID], func(s adminapi.KeyState) bool {
			return !s.Known || s.Shared.Account == key.Account
		})
		rk.states[key.ID] = append(ofOtherAccounts, state)
	}
	return nil
}

func (rk *regionKeys) list(ctx context.Context, node keySource) error {
	states := map[string][]adminapi.KeyState{}
	for line, err := range node.EveryKey(ctx, 0) {
		switch {
		case err != nil:
			return err
		case line.Key != nil:
			states[line.Key.KeyID] = append(states[line.Key.KeyID], *line.Key)
		case line.Summary != nil:
			rk.states = states
			rk.lastKnown = states
			return nil
		}
	}
	return errors.New("the node's key list was truncated")
}

// keyCache holds the table of all keys for the overview and the inspector, so that polling costs
// the nodes work in proportion to the changes and not to the number of keys.
type keyCache struct {
	mu        sync.Mutex
	regions   map[string]*regionKeys // nil until first used, and when idle
	table     view.Keys              // replaced but never modified, so callers may keep it
	changedAt map[string]int         // by key ID: the value of changes after the key's latest change
	changes   int
	idleTimer *time.Timer
}

// current returns the up-to-date table of all keys. It refreshes each Region's cached keys concurrently,
// records the order in which keys changed, and rebuilds the table only if something differs. A Region
// that fails is listed as silent and keeps its last known rows. The cache is freed after
// indexIdleTimeout without a call.
func (kc *keyCache) current(ctx context.Context, c *client.Client) view.Keys {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	if kc.idleTimer == nil {
		kc.idleTimer = time.AfterFunc(indexIdleTimeout, func() {
			kc.mu.Lock()
			defer kc.mu.Unlock()
			kc.regions = nil
			kc.table = view.Keys{}
			kc.changedAt = nil
		})
	}
	kc.idleTimer.Reset(indexIdleTimeout)
	if kc.regions == nil {
		kc.regions, kc.changedAt = map[string]*regionKeys{}, map[string]int{}
	}

	// Outlast the caller: if a slow first listing were canceled, every later one would be too.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), inspectTimeout)
	defer cancel()
	results := make([]struct {
		changed  []client.KeyName
		reloaded bool
		err      error
	}, len(c.Layout.Regions))
	var wg sync.WaitGroup
	for i, region := range c.Layout.Regions {
		rk, result := cmp.Or(kc.regions[region.Name], &regionKeys{}), &results[i]
		kc.regions[region.Name] = rk
		wg.Go(func() {
			node, head, err := connect(ctx, c, region)
			result.err = err
			if err == nil {
				result.changed, result.reloaded, result.err = rk.refresh(ctx, node, head)
			}
		})
	}
	wg.Wait()

	names := c.Layout.Names()
	silent := []string{}
	dirty := false
	for i, result := range results {
		if result.err != nil {
			silent = append(silent, names[i])
		}
		for _, key := range result.changed {
			kc.changes++
			kc.changedAt[key.ID] = kc.changes
		}
		dirty = dirty || result.reloaded || len(result.changed) > 0
	}
	if dirty || !slices.Equal(names, kc.table.Regions) || !slices.Equal(silent, kc.table.Silent) {
		var states []adminapi.KeyState
		for _, name := range names {
			for _, byAccount := range kc.regions[name].lastKnown {
				states = append(states, byAccount...)
			}
		}
		kc.table = view.KeysOf(names, silent, states)
	}
	return kc.table
}

// abridge limits a table to maxOverviewKeys rows. Half are the most recently changed keys, which
// the history and lessons refer to, and the rest are the table's first rows.
func (kc *keyCache) abridge(keys view.Keys) view.Keys {
	if len(keys.Rows) <= maxOverviewKeys {
		return keys
	}
	kc.mu.Lock()
	defer kc.mu.Unlock()
	newest := slices.Sorted(maps.Values(kc.changedAt))
	threshold := 1
	if len(newest) > maxOverviewKeys/2 {
		threshold = newest[len(newest)-maxOverviewKeys/2]
	}
	var rows []view.KeyRow
	for i, row := range keys.Rows {
		if len(rows) < maxOverviewKeys && (i < maxOverviewKeys/2 || kc.changedAt[row.Key] >= threshold) {
			rows = append(rows, row)
		}
	}
	keys.Rows, keys.Omitted = rows, len(keys.Rows)-len(rows)
	return keys
}
