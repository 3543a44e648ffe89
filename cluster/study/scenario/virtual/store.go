package virtual

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
)

// store is an in-memory replacement for package statedb, without persistence, hash chains or state
// digests. It is not safe for concurrent use.
type store struct {
	rows.Memory
	domain    region.Domain
	applied   eventlog.Position
	createdAt int64
	at        int64
	changed   func(keys [][]byte, seq uint64, record *eventlog.Record)
	// pastCutoff reports whether a record is too recent for a historical replay. It is nil for a
	// live store.
	pastCutoff func(seq uint64, record *eventlog.Record) bool
}

// errPastCutoff stops a historical replay at the first record after the requested point.
var errPastCutoff = errors.New(
	"replay stopped: the next log record is later than the requested time or sequence number",
)

var (
	_ region.Store          = (*store)(nil)
	_ eventlog.StateMachine = (*store)(nil)
)

// Apply implements eventlog.StateMachine.
func (s *store) Apply(entries []eventlog.Entry) []eventlog.Result {
	results := make([]eventlog.Result, len(entries))
	for i, e := range entries {
		if e.Index > s.applied.Index {
			err := s.apply(e)
			if err != nil && !errors.Is(err, eventlog.ErrStale) {
				// A real node also crashes if an entry cannot be applied.
				panic(fmt.Sprintf("apply entry %d of term %d: %v", e.Index, e.Term, err))
			}
			results[i].Err = err
		}
		results[i].Seq = s.applied.Seq
	}
	return results
}

// apply applies one Raft entry: it stores the entry's wrapped key material, applies its log record to
// the rows and reports the changed rows to s.changed.
//
// Every entry advances the applied index, but only an applied record gets a sequence number. apply
// rejects a record that was decided in another term than it was appended in, because it may rest on
// stale state. A replay of history also rejects records after its cutoff.
func (s *store) apply(e eventlog.Entry) error {
	s.applied.Index, s.applied.Term = e.Index, e.Term
	if e.Data == nil {
		return nil
	}
	raw, secrets, err := s.domain.Split(e.Data)
	if err != nil {
		return err
	}
	record, err := s.domain.Decode(raw)
	if err != nil {
		return err
	}
	if record.Term != e.Term {
		return eventlog.ErrStale
	}
	if s.pastCutoff != nil && s.pastCutoff(s.applied.Seq+1, record) {
		return errPastCutoff
	}
	for _, m := range secrets {
		s.Put(keyengine.SecretKey(m.ID), canonical.Marshal(keyengine.SecretRow{Leaf: m.Leaf, Wrapped: m.Wrapped}))
	}
	w := &trackingWriter{Memory: &s.Memory}
	if err := s.domain.Evolve(w, s.applied.Seq+1, record); err != nil {
		return err
	}
	s.applied.Seq++
	if s.applied.Seq == 1 {
		s.createdAt = record.At
	}
	s.at = record.At
	s.changed(w.keys, s.applied.Seq, record)
	return nil
}

// trackingWriter records the keys of all rows that are written or deleted through it.
type trackingWriter struct {
	*rows.Memory
	keys [][]byte
}

// Put implements rows.Writer.
func (w *trackingWriter) Put(key, value []byte) {
	w.keys = append(w.keys, bytes.Clone(key))
	w.Memory.Put(key, value)
}

// Delete implements rows.Writer.
func (w *trackingWriter) Delete(key []byte) {
	w.keys = append(w.keys, bytes.Clone(key))
	w.Memory.Delete(key)
}

// Applied returns the position of the last applied log entry. It implements region.Store.
func (s *store) Applied() eventlog.Position { return s.applied }

// WaitApplied implements region.Store. It fails instead of blocking, because no other goroutine
// could apply the record.
func (s *store) WaitApplied(_ context.Context, seq uint64) error {
	if s.applied.Seq < seq {
		return fmt.Errorf("log record %d is not applied: this node has applied up to %d", seq, s.applied.Seq)
	}
	return nil
}

// View calls f with a consistent view of the state. It implements region.Store.
func (s *store) View(f func(rows.Reader)) { f(&s.Memory) }

// Seq returns the sequence number of the last applied log record. It implements region.Store.
func (s *store) Seq() uint64 { return s.applied.Seq }

// StateHash implements region.Store. It returns the zero hash, because the simulation does not
// compare node states.
func (s *store) StateHash() eventlog.StateHash { return eventlog.StateHash{} }

// Time returns the timestamp of the latest log record, in Unix milliseconds. It implements
// region.Store.
func (s *store) Time() int64 { return s.at }

// Life implements region.Store. It is always 1, because a simulated Region never loses its log.
func (s *store) Life() uint64 { return 1 }

// CreatedAt returns the timestamp of the first log record, in Unix milliseconds. It implements
// region.Store.
func (s *store) CreatedAt() int64 { return s.createdAt }

var errNoSnapshots = errors.New("the in-memory store does not support snapshots")

// Snapshot implements eventlog.StateMachine.
func (s *store) Snapshot() (eventlog.Snapshot, error) { return nil, errNoSnapshots }

// Check implements eventlog.StateMachine.
func (s *store) Check(io.Reader) error { return errNoSnapshots }

// Restore implements eventlog.StateMachine.
func (s *store) Restore(io.Reader) error { return errNoSnapshots }
