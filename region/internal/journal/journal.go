// Package journal implements a bounded undo log of a node's latest log records, from which the node
// serves injected stale reads. Undoing records on top of a snapshot reconstructs an earlier state at a
// cost that is independent of the log's length.
package journal

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// Size limits of a Journal. The oldest entries are dropped first.
const (
	maxEntries = 1024
	maxBytes   = 4 << 20
)

// An Entry holds what is needed to undo one log record. It never holds key material.
type Entry struct {
	Seq        uint64
	Operations []string
	Erased     bool // the record destroyed a key or key material

	at      int64     // Region time of the record, in Unix milliseconds
	applied time.Time // wall time at which this node applied it
	undo    []beforeImage
	size    int
	keys    []*MultiRegionKey
}

// beforeImage is a row's value before a record changed it.
type beforeImage struct {
	key   []byte
	value []byte // nil if the row did not exist
}

// MultiRegionKey is a multi-Region key that an Entry changed.
type MultiRegionKey struct {
	Ref keyengine.Ref
	// Stable is set once DescribeKey has shown the key, as of this record or a later one, in a
	// state other than Creating and Updating.
	Stable atomic.Bool
}

// Age returns the time since the record was applied. It is the larger of the time elapsed on the
// wall clock and on the Region's adjustable clock, so entries expire whether that clock is frozen
// or advanced.
func (e *Entry) Age(wall time.Time, regionTime int64) time.Duration {
	return max(wall.Sub(e.applied), time.UnixMilli(regionTime).Sub(time.UnixMilli(e.at)))
}

// Undo restores the rows that the record changed. Entries must be undone newest first.
func (e *Entry) Undo(w rows.Writer) {
	for _, row := range e.undo {
		if row.value == nil {
			w.Delete(row.key)
		} else {
			w.Put(row.key, row.value)
		}
	}
}

// Touches reports whether the record changed a key or alias for which match returns true.
func (e *Entry) Touches(match func(keyengine.Subject) bool) bool {
	return slices.ContainsFunc(e.undo, func(row beforeImage) bool {
		subject, _ := keyengine.SubjectOfRow(row.key)
		return subject != "" && match(subject)
	})
}

// MultiRegionKeys returns the multi-Region keys that the record changed.
func (e *Entry) MultiRegionKeys() []*MultiRegionKey { return e.keys }

// A Journal is an in-memory undo log of a node's latest log records. It is safe for concurrent use,
// and the zero value is empty.
type Journal struct {
	mu      sync.Mutex
	entries []*Entry // consecutive records, oldest first
	size    int      // estimated bytes in entries
}

// A Change describes an applied log record.
type Change struct {
	Seq    uint64
	Record *eventlog.Record
	Keys   [][]byte // changed rows, excluding key material
	Before [][]byte // their previous values; nil for a new row
	Erased bool     // the record destroyed a key or key material
}

// Append adds a record that was applied at wall time now. It retains the keys and values in c.
func (j *Journal) Append(c Change, now time.Time) {
	e := &Entry{Seq: c.Seq, Erased: c.Erased, at: c.Record.At, applied: now}
	for _, command := range c.Record.Commands {
		if !slices.Contains(e.Operations, command.Operation) {
			e.Operations = append(e.Operations, command.Operation)
		}
	}
	for i, key := range c.Keys {
		if bytes.HasPrefix(key, []byte("d/")) { // stored responses for retries are never read in the past
			continue
		}
		e.undo = append(e.undo, beforeImage{key, c.Before[i]})
		e.size += len(key) + len(c.Before[i]) + 48
		ref, ok := keyengine.FamilyOfRow(key)
		listed := func(k *MultiRegionKey) bool { return k.Ref == ref }
		if ok && arn.IsMultiRegion(ref.KeyID) && !slices.ContainsFunc(e.keys, listed) {
			e.keys = append(e.keys, &MultiRegionKey{Ref: ref})
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = append(j.entries, e)
	j.size += e.size
	j.trimLocked(now, e.at)
}

// trimLocked drops the oldest entries until the journal is within its limits of count, size and
// age. now is the wall time, and at is the Region time of the latest record.
func (j *Journal) trimLocked(now time.Time, at int64) {
	for len(j.entries) > 0 {
		oldest := j.entries[0]
		if len(j.entries) <= maxEntries && j.size <= maxBytes && oldest.Age(now, at) < stale.MaxAge {
			return
		}
		j.size -= oldest.size
		j.entries[0] = nil // let it be garbage collected
		j.entries = j.entries[1:]
	}
}

// Clear drops all entries, so that no read can see a state before the current one. It does nothing
// on a nil Journal.
func (j *Journal) Clear() {
	if j == nil {
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries, j.size = nil, 0
}

// Newest returns the latest entry, or nil if there is none.
func (j *Journal) Newest() *Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.entries) == 0 {
		return nil
	}
	return j.entries[len(j.entries)-1]
}

// Entries returns the entries, newest first.
func (j *Journal) Entries() []*Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	entries := slices.Clone(j.entries)
	slices.Reverse(entries)
	return entries
}

// MarkStable sets [MultiRegionKey.Stable] for ref in the records up to seq.
func (j *Journal) MarkStable(ref keyengine.Ref, seq uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, e := range j.entries {
		for _, k := range e.keys {
			if e.Seq <= seq && k.Ref == ref {
				k.Stable.Store(true)
			}
		}
	}
}
