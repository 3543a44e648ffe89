package statedb

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// entryWithDigest returns a log entry whose record carries the leader's state digest h.
func entryWithDigest(index uint64, h *eventlog.StateHash) eventlog.Entry {
	return eventlog.Entry{Index: index, Term: 1, Data: logtest.Framed(canonical.Marshal(eventlog.Record{
		Version: eventlog.RecordVersion, Term: 1, Events: []eventlog.Event{logtest.Event(logtest.Add, "a")}, Hash: h,
	}))}
}

// TestDiverged checks that a node stops, also after each restart, before applying a record whose
// leader digest differs from its own. A matching digest is accepted.
func TestDiverged(t *testing.T) {
	fs := vfs.NewMem()
	var reason error
	c := config(fs)
	c.Fatal = func(err error) { reason = err }
	s, err := openStore(c)
	if err != nil {
		t.Fatal(err)
	}
	entry := func(i uint64) eventlog.Entry {
		return eventlog.Entry{Index: i, Term: 1, Data: logtest.AddTo(1, "a")}
	}
	s.Apply([]eventlog.Entry{entry(1), entry(2)})
	second := s.StateHash()
	s.Apply([]eventlog.Entry{entry(3)})
	third := s.StateHash()
	s.Apply([]eventlog.Entry{entryWithDigest(4, &third), entryWithDigest(5, &second)}) // digests of the latest record and of an earlier one
	if at := s.Applied().Seq; at != 5 || reason != nil {
		t.Fatalf("matching digests: applied seq = %d, fatal error %v; want 5, nil", at, reason)
	}
	other := s.StateHash()
	other.Digest[31]++
	ahead := s.StateHash()
	ahead.Seq++
	for what, h := range map[string]eventlog.StateHash{"different digest": other, "digest of a future record": ahead} {
		for range 2 {
			reason = nil
			panicked := panics(func() { s.Apply([]eventlog.Entry{entryWithDigest(6, &h)}) })
			if !panicked {
				t.Errorf("%s: Apply returned, want a fatal error", what)
			}
			if !errors.Is(reason, ErrDiverged) {
				t.Errorf("%s: fatal error = %v, want ErrDiverged", what, reason)
			}
			if at := s.Applied().Seq; at != 5 {
				t.Errorf("%s: applied up to %d", what, at)
			}
			s.current.Load().refs.Store(1) // reset the reference count after the aborted Apply
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if s, err = openStore(c); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
