package keystore

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// walBytes returns the total size of a database's write-ahead log files, including data already
// flushed to tables.
func (d stateDir) walBytes(name string) (bytes uint64, err error) {
	files, err := d.fs.List(d.path(name))
	if err != nil {
		return 0, fmt.Errorf("list database %s: %w", name, err)
	}
	for _, file := range files {
		if !strings.HasSuffix(file, ".log") {
			continue
		}
		info, err := d.fs.Stat(d.fs.PathJoin(d.path(name), file))
		if err != nil {
			return 0, fmt.Errorf("stat write-ahead log: %w", err)
		}
		bytes += uint64(info.Size())
	}
	return bytes, nil
}

// checkContinuity detects writes missing from the middle of the recovered state. Pebble replays its
// write-ahead log (WAL) over the tables listed in MANIFEST without checking that they are
// contiguous, so a truncated MANIFEST puts recent batches on top of old tables. Each applied record
// adds a row to the event log, so such a gap shows up in the event log's last depth bytes, where
// depth is the size of the WAL.
func (g *generation) checkContinuity(m Meta, depth uint64) error {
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

// checkNext verifies that next directly follows e in the hash chain. If next.Seq is past the last
// record, it verifies instead that e matches the store's metadata m.
func (e Stored) checkNext(next Stored, m Meta) error {
	switch {
	case e.Seq+1 != next.Seq:
		return fmt.Errorf("event log is damaged: record %d follows record %d", next.Seq, e.Seq)
	case next.Seq <= m.Seq && ChainNext(e.Chain, next.Record) != next.Chain:
		return fmt.Errorf("event log is damaged: the hash chain breaks at record %d", next.Seq)
	case next.Seq > m.Seq && (e.Chain != m.Chain || e.Digest != m.Digest):
		return errors.New("event log is damaged: the last record does not match the store's metadata")
	}
	return nil
}
