package faultlog

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

// MaxEnded is the number of ended entries that a history keeps at least. It keeps all active ones.
const MaxEnded = 5000

// Entry is one fault or operator action, with the wall-clock times at which it began and ended.
type Entry struct {
	Fault
	Seq   uint64    `json:"seq"` // identifies the entry, and increases with begin
	Begin time.Time `json:"begin"`
	End   time.Time `json:"end,omitzero"`    // absent while the fault is active
	Error string    `json:"error,omitempty"` // why an action failed; it may have taken effect in part
}

// Active reports whether the entry has not ended.
func (e *Entry) Active() bool { return e.End.IsZero() }

// History lists the faults and operator actions of a cluster, oldest first.
type History struct {
	Entries []Entry `json:"entries"`
	// Entries that ended at or before this time may be missing. It is absent if none are.
	CompleteAfter time.Time `json:"completeAfter,omitzero"`
}

// Since returns the part of h that was active at t or later.
func (h History) Since(t time.Time) History {
	h.Entries = slices.DeleteFunc(slices.Clone(h.Entries), func(e Entry) bool { return !e.Active() && e.End.Before(t) })
	if h.CompleteAfter.Before(t) {
		h.CompleteAfter = time.Time{}
	}
	return h
}

// at returns a copy of h in which the faults that have expired by now are ended.
func (h History) at(now time.Time) History {
	h.Entries = append([]Entry{}, h.Entries...)
	for i := range h.Entries {
		h.Entries[i].expire(now)
	}
	return h
}

func (e *Entry) expire(now time.Time) {
	if e.Active() && !e.Until.IsZero() && !now.Before(e.Until) {
		e.End = e.Until
	}
}

// change is one line of the file. Writers append it without reading the file, so it may begin a fault
// that is already active, or end one that is not. Neither has any effect.
type change struct {
	At       time.Time    `json:"at"`
	Begin    []Fault      `json:"begin,omitempty"`    // each replaces a different fault with its ID
	End      []string     `json:"end,omitempty"`      // IDs
	EndKinds []fault.Kind `json:"endKinds,omitempty"` // ends all faults of these kinds that are not in Begin
	Error    string       `json:"error,omitempty"`    // for the entries in End
	Snapshot *snapshot    `json:"snapshot,omitempty"` // only in the first line of a compacted file
}

// snapshot is the result of replaying changes.
type snapshot struct {
	History
	LastSeq uint64 `json:"lastSeq"`

	active map[string]int // indexes into Entries, by ID
}

// replay builds the history from the text of the file. It ignores an incomplete last line, which a
// writer may be appending, and reports a damaged line through CompleteAfter.
func replay(text []byte) *snapshot {
	s := &snapshot{active: map[string]int{}}
	damaged := false
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break
		}
		var c change
		if err := json.Unmarshal(line, &c); err != nil || c.At.IsZero() {
			damaged = true
			continue
		}
		s.apply(&c)
		if damaged {
			s.CompleteAfter = c.At
			damaged = false
		}
	}
	if damaged {
		s.CompleteAfter = time.Now()
	}
	return s
}

func (s *snapshot) apply(c *change) {
	if c.Snapshot != nil {
		s.restore(c.Snapshot)
	}
	for _, id := range c.End {
		s.end(id, c.At, c.Error)
	}
	if len(c.EndKinds) > 0 {
		for id, i := range s.active {
			continues := slices.ContainsFunc(c.Begin, func(f Fault) bool { return f.ID == id })
			if slices.Contains(c.EndKinds, s.Entries[i].Kind) && !continues {
				s.end(id, c.At, "")
			}
		}
	}
	for _, f := range c.Begin {
		s.begin(f, c.At)
	}
}

func (s *snapshot) restore(from *snapshot) {
	s.History = from.History
	s.LastSeq = from.LastSeq
	clear(s.active)
	for i, e := range s.Entries {
		if e.Active() {
			s.active[e.ID] = i
		}
	}
}

// same reports whether two faults with one ID also have the same parameters.
func (f *Fault) same(other *Fault) bool {
	return f.Text == other.Text && f.Aliases == other.Aliases && f.Until.Equal(other.Until)
}

func (s *snapshot) begin(f Fault, at time.Time) {
	if i, ok := s.active[f.ID]; ok && s.Entries[i].same(&f) {
		return
	}
	s.end(f.ID, at, "")
	s.LastSeq++
	s.active[f.ID] = len(s.Entries)
	s.Entries = append(s.Entries, Entry{Fault: f, Seq: s.LastSeq, Begin: at})
}

func (s *snapshot) end(id string, at time.Time, failure string) {
	i, ok := s.active[id]
	if !ok {
		return
	}
	delete(s.active, id)
	e := &s.Entries[i]
	e.expire(at)
	if e.Active() {
		e.End = at
	}
	if e.End.Before(e.Begin) { // the system clock was set back
		e.End = e.Begin
	}
	e.Error = failure
}

// trimmed returns s without the entries that ended first, so that at most limit ended ones remain.
func (s *snapshot) trimmed(limit int, now time.Time) *snapshot {
	next := &snapshot{History: s.at(now), LastSeq: s.LastSeq}
	ended := slices.DeleteFunc(slices.Clone(next.Entries), func(e Entry) bool { return e.Active() })
	slices.SortStableFunc(ended, func(a, b Entry) int { return a.End.Compare(b.End) })
	drop := map[uint64]bool{}
	for _, e := range ended[:max(0, len(ended)-limit)] {
		drop[e.Seq] = true
		if e.End.After(next.CompleteAfter) {
			next.CompleteAfter = e.End
		}
	}
	next.Entries = slices.DeleteFunc(next.Entries, func(e Entry) bool { return drop[e.Seq] })
	return next
}
