package statedb

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestKeyFilterHasNoFalseNegatives checks that every row stays readable while the Bloom filter is
// built, grown and rebuilt, and across restarts and restores.
func TestKeyFilterHasNoFalseNegatives(t *testing.T) {
	fs, r := vfs.NewMem(), rand.New(rand.NewPCG(3, 4))
	other := stream(t, filled(t, vfs.NewMem(), randSeed(8), 900))
	entries := history(randSeed(7), 600)
	s, err := openStore(config(fs))
	if err != nil {
		t.Fatal(err)
	}
	checkRows := func(when string) {
		t.Helper()
		for key, value := range s.Scan(nil, nil) {
			if got, ok := s.Get(key); !ok || !bytes.Equal(got, value) {
				t.Fatalf("%s: row %q is %q, %t", when, key, got, ok)
			}
		}
	}
	for i := 0; i < len(entries); i += 10 {
		s.Apply(entries[i : i+10])
		checkRows("after records")
		switch filter := &s.current.Load().filter; r.IntN(5) {
		case 0:
			filter.building.Wait()
		case 1:
			if known := filter.known.Load(); known != nil {
				known.keys.Store(int64(known.capacity()))
			}
		case 2:
			if known := filter.known.Load(); known != nil && filter.next.Load() == nil {
				filter.known.Store(known.grow())
			}
		case 3:
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if s, err = openStore(config(fs)); err != nil {
				t.Fatal(err)
			}
			checkRows("after a start")
		}
	}
	if err := s.Restore(bytes.NewReader(other)); err != nil {
		t.Fatal(err)
	}
	checkRows("after a restore")
	filter := &s.current.Load().filter
	filter.building.Wait()
	checkRows("after the filter is built")
	if !filter.definitelyAbsent([]byte("k/nobody")) || filter.definitelyAbsent(eventKey(1)) {
		t.Error("filter must exclude a missing row and must never exclude an event log row")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
