package page

import (
	"bytes"
	"encoding/json"
	"slices"
	"sort"
	"sync"
)

// Snapshots records a value each time it changes, for lookup by time.
type Snapshots struct {
	limit int

	mu      sync.Mutex
	entries []snapshot // in chronological order
}

// snapshot is a value and the interval in which it was observed, in milliseconds of Region time.
type snapshot struct {
	from, until int64
	value       json.RawMessage
}

// maxGapMillis is how long a snapshot remains valid after its last observation.
const maxGapMillis = 3000

// NewSnapshots returns a Snapshots that retains at least limit changes.
func NewSnapshots(limit int) *Snapshots { return &Snapshots{limit: limit} }

// Add records the value v at time atMillis. It ignores observations that arrive out of order.
func (s *Snapshots) Add(atMillis int64, v any) {
	text, err := json.Marshal(v)
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.entries) - 1
	switch {
	case err != nil || last >= 0 && s.entries[last].until > atMillis:
		return
	case last >= 0 && bytes.Equal(s.entries[last].value, text) && atMillis-s.entries[last].until <= maxGapMillis:
		s.entries[last].until = atMillis
		return
	}
	s.entries = append(s.entries, snapshot{atMillis, atMillis, text})
	if len(s.entries) > 2*s.limit { // trim in batches to amortize copying
		s.entries = append([]snapshot{}, s.entries[s.limit:]...)
	}
}

// At returns the value at time atMillis, or nil if none was observed shortly before then.
func (s *Snapshots) At(atMillis int64) json.RawMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	after := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].from > atMillis })
	if after == 0 || atMillis-s.entries[after-1].until > maxGapMillis {
		return nil
	}
	return s.entries[after-1].value
}

// around returns the last snapshot that began at or before atMillis and the later ones, as far as they were observed
// within maxGapMillis of that time.
func (s *Snapshots) around(atMillis int64) []snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].from > atMillis })
	if first > 0 && atMillis-s.entries[first-1].until <= maxGapMillis {
		first--
	}
	end := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].from > atMillis+maxGapMillis })
	return slices.Clone(s.entries[first:end])
}
