package statedb

import (
	"bytes"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/eventlog"
)

// Snapshot implements eventlog.StateMachine.
func (s *pebbleStore) Snapshot() (eventlog.Snapshot, error) { return &snapshot{s.view()}, nil }

type snapshot struct {
	view *pebbleView
}

// WriteTo flushes the database and then streams the snapshot's rows. The flush must come first:
// Raft may truncate its log once the snapshot exists, and could then no longer replay writes lost
// in a crash.
func (s *snapshot) WriteTo(w io.Writer) (int64, error) {
	if err := s.view.gen.db.Flush(); err != nil {
		return 0, fmt.Errorf("flush state to disk: %w", err)
	}
	out, err := newStreamWriter(w, stateMagic, s.view.meta, levelOf(s.view.domain, s.view))
	if err != nil {
		return 0, fmt.Errorf("write snapshot: %w", err)
	}
	for key, value := range s.view.Scan(nil, nil) {
		if !hasPrefixIn(snapshotted, key) {
			continue // the metadata row is in the header
		}
		if err := out.row(key, value); err != nil {
			return out.wrote, fmt.Errorf("write snapshot: %w", err)
		}
	}
	if err := out.end(); err != nil {
		return out.wrote, fmt.Errorf("write snapshot: %w", err)
	}
	return out.wrote, nil
}

// Mark implements eventlog.Snapshot. It verifies the local state, flushes it to disk and returns
// only a snapshot header, so its cost does not grow with the length of the event log.
func (s *snapshot) Mark() ([]byte, error) {
	if m, ok := s.view.domain.(MarkerSupport); !ok || !m.SupportsMarkers(s.view) {
		return nil, nil
	}
	if err := s.view.check(); err != nil {
		s.view.fail("state is damaged", err)
	}
	if err := s.view.gen.db.Flush(); err != nil {
		return nil, fmt.Errorf("flush state to disk: %w", err)
	}
	var b bytes.Buffer
	out, err := newStreamWriter(&b, markerMagic, s.view.meta, levelOf(s.view.domain, s.view))
	if err == nil {
		err = out.end()
	}
	return b.Bytes(), err
}

// auditRowsPerRecord amortizes the cost of recomputing the state digest from all rows: for a state
// of n rows, that happens once every n/auditRowsPerRecord log records.
const auditRowsPerRecord = 64

// check verifies the hash chain since the previous check and, if an audit is due, recomputes the
// state digest.
func (v *pebbleView) check() error {
	if v.meta.Seq >= v.gen.nextAudit.Load() {
		if err := v.checkRows(); err != nil {
			return err
		}
	}
	last := v.meta.start()
	if seen := v.gen.chainVerified.Load(); seen > last.Seq {
		last, _ = v.Event(seen)
	}
	for e := range v.Events(last.Seq + 1) {
		if err := last.checkNext(e, v.meta); err != nil {
			return err
		}
		last = e
	}
	if err := last.checkNext(Stored{Seq: v.meta.Seq + 1}, v.meta); v.meta.Seq > 0 && err != nil {
		return err
	}
	v.gen.chainVerified.Store(last.Seq)
	return nil
}

func (v *pebbleView) checkRows() error {
	var d Digest
	rows := 0
	for _, prefix := range []byte(digested) {
		prefix := []byte{prefix, '/'}
		// Throttle heavily: auditing a million keys takes seconds of CPU time, which would delay
		// requests.
		for key, value := range v.scan(prefix, prefixEnd(prefix), 3*timeSlice) {
			if v.gen.skipAudit.Load() {
				return nil
			}
			d.Add(key, value)
			rows++
		}
	}
	if d != v.meta.Digest {
		return fmt.Errorf("rows have digest %s, expected %s", d, v.meta.Digest)
	}
	v.gen.nextAudit.Store(v.meta.Seq + uint64(rows/auditRowsPerRecord))
	return nil
}

// Release implements eventlog.Snapshot.
func (s *snapshot) Release() { s.view.Close() }
