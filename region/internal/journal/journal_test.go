package journal

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/api/stale"
)

func TestJournalIsBounded(t *testing.T) {
	for _, tc := range []struct {
		name     string
		rowBytes int
		interval time.Duration
		want     int
	}{
		{"entries", 1, 0, maxEntries},
		{"bytes", maxBytes / 4, 0, 3},
		{"oversized record", maxBytes, 0, 0},
		{"age", 1, stale.MaxAge / 10, 10},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const records = 2 * maxEntries
			var j Journal
			now, row := time.Unix(0, 0), make([]byte, tc.rowBytes)
			for i := range uint64(records) {
				now = now.Add(tc.interval)
				c := change(i+1, "a/1/alias/a")
				c.Before[0] = row
				j.Append(c, now)
			}
			entries := j.Entries()
			if len(entries) != tc.want {
				t.Fatalf("got %d entries, want %d", len(entries), tc.want)
			}
			for i, e := range entries {
				if want := uint64(records - i); e.Seq != want {
					t.Fatalf("entry %d is record %d, want %d", i, e.Seq, want)
				}
			}
		})
	}
}

// change returns a log record that creates the given rows.
func change(seq uint64, keys ...string) Change {
	c := Change{Seq: seq, Record: new(eventlog.Record), Before: make([][]byte, len(keys))}
	for _, key := range keys {
		c.Keys = append(c.Keys, []byte(key))
	}
	return c
}

func TestUndoRestoresEarlierRows(t *testing.T) {
	c := change(1, "a/1/alias/changed", "a/1/alias/new", "d/response")
	c.Before[0] = []byte("old")
	var j Journal
	j.Append(c, time.Time{})
	state := new(rows.Memory)
	for _, key := range c.Keys {
		state.Put(key, []byte("new"))
	}
	j.Newest().Undo(state)
	got := map[string]string{}
	for key, value := range state.Scan(nil, nil) {
		got[string(key)] = string(value)
	}
	// A retry gets its stored response even during a stale read.
	if want := map[string]string{"a/1/alias/changed": "old", "d/response": "new"}; !maps.Equal(got, want) {
		t.Errorf("got rows %v, want %v", got, want)
	}
}

func TestEntryDescribesItsRecord(t *testing.T) {
	c := change(1, "k/1/mrk-a", "f/1/mrk-a", "k/1/single", "f/2/mrk-a", "a/1/alias/a", "t/timer")
	for _, operation := range []string{"CreateKey", "CreateAlias", "CreateKey"} {
		c.Record.Commands = append(c.Record.Commands, eventlog.Command{Operation: operation})
	}
	var j Journal
	j.Append(c, time.Time{})
	e := j.Newest()
	if want := []string{"CreateKey", "CreateAlias"}; !slices.Equal(e.Operations, want) {
		t.Errorf("got operations %q, want %q", e.Operations, want)
	}
	var refs []keyengine.Ref
	for _, k := range e.MultiRegionKeys() {
		refs = append(refs, k.Ref)
	}
	if want := []keyengine.Ref{{Account: "1", KeyID: "mrk-a"}, {Account: "2", KeyID: "mrk-a"}}; !slices.Equal(refs, want) {
		t.Errorf("got multi-Region keys %v, want %v", refs, want)
	}
	for row, want := range map[string]bool{"k/1/single": true, "a/1/alias/a": true, "k/2/single": false, "t/timer": false} {
		subject, _ := keyengine.SubjectOfRow([]byte(row))
		if got := e.Touches(func(s keyengine.Subject) bool { return s == subject }); got != want {
			t.Errorf("Touches(%q) = %t, want %t", subject, got, want)
		}
	}
}

func TestAgeFollowsTheFasterClock(t *testing.T) {
	var j Journal
	applied := time.Unix(1000, 0)
	j.Append(Change{Record: &eventlog.Record{At: 5000}}, applied)
	if got := j.Newest().Age(applied.Add(time.Minute), 5000); got != time.Minute {
		t.Errorf("with frozen Region time, the age is %v, want 1m", got)
	}
	if got := j.Newest().Age(applied.Add(time.Second), 5000+time.Hour.Milliseconds()); got != time.Hour {
		t.Errorf("after a clock advance, the age is %v, want 1h", got)
	}
}

func TestSettleAffectsOnlyEarlierChangesOfOneKey(t *testing.T) {
	var j Journal
	for i, row := range []string{"f/1/mrk-a", "f/1/mrk-b", "f/1/mrk-a", "f/1/mrk-a"} {
		j.Append(change(uint64(i+1), row), time.Time{})
	}
	j.MarkStable(keyengine.Ref{Account: "1", KeyID: "mrk-a"}, 3)
	var stable []uint64
	for _, e := range j.Entries() {
		if e.MultiRegionKeys()[0].Stable.Load() {
			stable = append(stable, e.Seq)
		}
	}
	if want := []uint64{3, 1}; !slices.Equal(stable, want) {
		t.Errorf("records %v are settled, want %v", stable, want)
	}
}

func TestClearFreesTheJournal(t *testing.T) {
	(*Journal)(nil).Clear()
	var j Journal
	large := change(1, "a/1/alias/a")
	large.Before[0] = make([]byte, maxBytes*3/4)
	for range 2 {
		j.Append(large, time.Time{})
		if j.Newest() == nil {
			t.Fatal("a record that fits was dropped")
		}
		j.Clear()
		if j.Newest() != nil {
			t.Fatal("a record survived Clear")
		}
	}
}
