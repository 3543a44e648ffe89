package journal

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/stale"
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
				j.Append(Change{Seq: i + 1, Record: new(eventlog.Record), Keys: [][]byte{[]byte("a/1/alias/a")}, Before: [][]byte{row}}, now)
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
