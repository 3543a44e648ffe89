package statedb

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// checkContinuity detects writes missing from the middle of the recovered state. Pebble replays its
// write-ahead log (WAL) over the tables listed in MANIFEST without checking that they are
// contiguous, so a truncated MANIFEST puts recent batches on top of old tables. Each applied record
// adds a row to the event log, so such a gap shows up just before the rows that came from the WAL.
//
// g must be read-only, so that those rows are still in its memtables, whose size then limits the search.
func (g *generation) checkContinuity(m Meta) error {
	depth := g.db.Metrics().MemTable.Size + 1 // bytes of the event log that remain to be checked
	it, err := g.db.NewIter(&pebble.IterOptions{LowerBound: []byte("e/"), UpperBound: prefixEnd([]byte("e/"))})
	if err != nil {
		return fmt.Errorf("read event log: %w", err)
	}
	defer it.Close() // Close returns the same error as it.Error

	// Walk the hash chain backward, checking each record against its successor, next. The newest record has
	// none. For a next that lies past the end, checkNext compares the record with the store's metadata m.
	next := Stored{Seq: m.Seq + 1}
	for ok := it.Last(); ok && depth > 0; ok = it.Prev() {
		value, err := it.ValueAndErr()
		if err != nil {
			return fmt.Errorf("read event log: %w", err)
		}
		e, err := decodeStored(it.Key(), value)
		if err != nil {
			return err
		}
		if err := e.checkNext(next, m); err != nil {
			return err
		}
		next = e
		depth -= min(depth, uint64(len(value)))
	}
	if err := it.Error(); err != nil {
		return fmt.Errorf("read event log: %w", err)
	}
	if depth == 0 { // older records cannot have been in the WAL
		return nil
	}

	// The whole event log was read, so its oldest record must follow the archive or start the chain.
	if err := m.start().checkNext(next, m); err != nil || m.Archived.Seq == 0 {
		return err
	}

	// The WAL may have archived the records of the gap. Then only the other rows show it.
	if d := (reader{g.db, panicOnRead}).digest(); d != m.Digest {
		return fmt.Errorf("state is damaged: rows have digest %s, but the metadata has %s", d, m.Digest)
	}
	return nil
}

// digest recomputes the state digest from the rows.
func (r reader) digest() (d Digest) {
	for _, prefix := range []byte(digested) {
		for key, value := range r.Scan([]byte{prefix, '/'}, nil) {
			d.Add(key, value)
		}
	}
	return d
}

// checkNext verifies that next directly follows s in the hash chain. If next.Seq is past the last
// record, it verifies instead that s matches the store's metadata m.
func (s Stored) checkNext(next Stored, m Meta) error {
	switch {
	case s.Seq+1 != next.Seq:
		return fmt.Errorf("event log is damaged: record %d follows record %d", next.Seq, s.Seq)
	case next.Seq <= m.Seq && ChainNext(s.Chain, next.Record) != next.Chain:
		return fmt.Errorf("event log is damaged: the hash chain breaks at record %d", next.Seq)
	case next.Seq > m.Seq && (s.Chain != m.Chain || s.Digest != m.Digest):
		return errors.New("event log is damaged: the last record does not match the store's metadata")
	}
	return nil
}
