package recorder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file records the stored state of keys: of the existing ones when a recording starts, and of those that it
// has used in a sweep.

const (
	maxStartingKeys = 2000            // in each Region
	startTimeout    = 8 * time.Second // below controlTimeout, for which `record start` waits
	maxStoredBytes  = 32 << 20        // of one query's responses
	namesPerQuery   = 200
)

// readStartingState records the keys that each Region has now, in about maxBytes at most. It does not wait for a
// Region to recover.
func (m *monitor) readStartingState(maxBytes int64) {
	m.polling <- struct{}{}
	defer func() { <-m.polling }()
	ctx, cancel := context.WithTimeout(m.ctx, startTimeout)
	defer cancel()
	c := m.current()
	var reads sync.WaitGroup
	for i := range c.Layout.Regions {
		region := &c.Layout.Regions[i]
		share := min(maxStoredBytes, maxBytes/int64(len(c.Layout.Regions)))
		query := storedkey.Query{Newest: maxStartingKeys, MaxBytes: share}
		reads.Go(func() {
			result, err := m.recordStored(ctx, c, region, history.AtStart, query)
			if err != nil {
				m.caveat("the starting state of the keys in %s: %v", region.Name, err)
				return
			}
			m.followFrom(region.Name, result.Session)
			if result.Omitted > 0 {
				m.caveat("the starting state of the oldest %d of %d keys in %s, which exceed the recording's limit",
					result.Omitted, result.Omitted+len(result.Keys), region.Name)
			}
		})
	}
	reads.Wait()
}

// followFrom makes the monitor mark every unrecorded write after a position in a Region's log.
func (m *monitor) followFrom(region, session string) {
	log, seq, _ := history.ParseSessionToken(session)
	m.mu.Lock()
	defer m.mu.Unlock()
	if cursor := m.cursors[region]; cursor == nil || cursor.start > seq {
		m.cursors[region] = &logCursor{log: log, seq: seq, start: seq}
	}
}

// readFinalState records a Region's state of the keys that the recording has used, and of any that still has an
// alias which it has changed. That shows what a sweep's requests miss: later pages, imported material, and keys
// whose policy denies the root user.
func (m *monitor) readFinalState(c *client.Client, region *layout.Region) error {
	var names []storedkey.Name
	for _, key := range slices.Concat(m.rec.Keys(), m.rec.Aliases()) {
		names = append(names, storedkey.Name(key))
	}
	for batch := range slices.Chunk(names, namesPerQuery) {
		ctx, cancel := context.WithTimeout(m.ctx, sweepReadTimeout)
		result, err := m.recordStored(ctx, c, region, "at end", storedkey.Query{Names: batch, MaxBytes: maxStoredBytes})
		cancel()
		switch {
		case err != nil:
			return fmt.Errorf("the stored keys of %s: %w", region.Name, err)
		case result.Omitted > 0:
			m.caveat("part of the final state of %d keys in %s, which is too large", result.Omitted, region.Name)
		}
	}
	return nil
}

// recordStored sends a query to a Region's leader, and records the keys under the client name reader.
func (m *monitor) recordStored(
	ctx context.Context, c *client.Client, region *layout.Region, reader string, query storedkey.Query,
) (storedkey.Result, error) {
	name, _ := client.LeaderOf(m.statuses(ctx, c, region))
	if name == "" {
		return storedkey.Result{}, errors.New("it has no leader")
	}
	leader, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return storedkey.Result{}, err
	}

	read := history.Entry{Client: reader, Region: region.Name, Node: name, Start: m.rec.Now()}
	result, err := leader.StoredKeys(ctx, query)
	if err != nil {
		return result, err
	}
	read.End = m.rec.Now()
	read.Session = result.Session
	m.rec.AddStored(read, result.Keys)
	return result, nil
}

// caveat records something that the checkers cannot judge, for their verdict.
func (m *monitor) caveat(format string, args ...any) {
	m.rec.AddMark(history.Mark{Text: "not judged: " + fmt.Sprintf(format, args...), At: m.rec.Now(), Caveat: true})
}
