package statedb

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"github.com/meridian-kms/meridian/eventlog"
)

// Segment is the oldest part of the event log, ready to be archived. Its bounds depend only on the
// records, so a new leader produces an identical segment.
type Segment struct {
	Previous eventlog.Link // the record preceding the segment
	Last     eventlog.Link
	At       int64 // Region time of the segment's last record
	view     rowScanner
	header   Meta
}

// rowScanner is the part of a [View] that a Segment reads. It hides Pebble's types, like [Store].
type rowScanner interface {
	between(lower, upper []byte) iter.Seq2[[]byte, []byte]
}

// OldestRecordTime returns the Region time of the oldest retained log record, in Unix milliseconds.
func (v *pebbleView) OldestRecordTime() int64 {
	e, ok := v.Event(v.meta.Archived.Seq + 1)
	if !ok {
		return v.meta.At
	}
	record, err := v.domain.Decode(e.Record)
	if err != nil {
		v.fail("read event log", err)
	}
	return record.At
}

// HistoryBytes estimates the disk space used by the event log, excluding records still in
// memtables.
func (v *pebbleView) HistoryBytes() int64 {
	n, err := v.gen.db.EstimateDiskUsage(eventKey(v.meta.Archived.Seq+1), prefixEnd([]byte("e/")))
	if err != nil {
		v.fail("measure event log", err)
	}
	return int64(n)
}

// OldestSegment returns the shortest prefix of the event log with at least size bytes of records.
// It returns false if no such prefix excludes the newest record, which is never archived.
func (v *pebbleView) OldestSegment(size int) (s Segment, ok bool) {
	start := v.meta.start()
	s = Segment{Previous: eventlog.Link{Seq: start.Seq, Chain: start.Chain}, view: v}
	for e := range v.Events(start.Seq + 1) {
		size -= len(e.Record)
		if size > 0 {
			continue
		}
		if e.Seq == v.meta.Seq {
			return s, false
		}
		record, err := v.domain.Decode(e.Record)
		if err != nil {
			v.fail("read event log", err)
		}
		s.Last, s.At = eventlog.Link{Seq: e.Seq, Chain: e.Chain}, record.At
		s.header = Meta{
			ClusterID: v.meta.ClusterID, Region: v.meta.Region, Life: v.meta.Life, Archived: v.meta.Archived,
			Index: e.Index, Term: e.Term, Seq: e.Seq, At: record.At, Chain: e.Chain,
		}
		return s, true
	}
	return s, false
}

// WriteTo writes the segment in the snapshot stream format, with only event log rows. The segment's
// View must still be open.
func (s Segment) WriteTo(w io.Writer) (int64, error) {
	out, err := newStreamWriter(w, segmentMagic, s.header, 1)
	if err != nil {
		return 0, fmt.Errorf("write records: %w", err)
	}
	for key, value := range s.view.between(eventKey(s.Previous.Seq+1), eventKey(s.Last.Seq+1)) {
		if err := out.row(key, value); err != nil {
			return out.wrote, fmt.Errorf("write records: %w", err)
		}
	}
	return out.wrote, out.end()
}

// errStop aborts a read when the iterator's consumer stops early.
var errStop = errors.New("stop")

// ReadSegment yields the records written by [Segment.WriteTo], verifying the hash chain as it goes.
// It yields an error if records are missing or corrupt.
func ReadSegment(r io.Reader) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		in, err := newStreamReader(r, segmentMagic)
		if err != nil {
			yield(Stored{}, err)
			return
		}
		a := newAudit(in.header.Meta)
		err = a.read(in, func([]byte, []byte) error {
			if !yield(a.last, nil) {
				return errStop
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStop) {
			yield(Stored{}, err)
		}
	}
}

// ArchiveReader yields the consecutive archived records numbered from through archived.Seq. It
// yields an error if it cannot reach the end, wrapping fs.ErrNotExist if records are missing.
type ArchiveReader func(archived Archived, from uint64) iter.Seq2[Stored, error]

// history yields all records starting at sequence number from, reading the archive first and then
// the retained event log.
func (r reader) history(m Meta, past ArchiveReader, from uint64) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		archived := m.Archived
		if from <= archived.Seq {
			if past == nil {
				past = noArchive
			}
			for e, err := range past(archived, from) {
				if !yield(e, err) || err != nil {
					return
				}
			}
		}
		for e := range r.Events(max(from, archived.Seq+1)) {
			if !yield(e, nil) {
				return
			}
		}
	}
}

// History yields all records starting at sequence number from: first the archived ones, then those
// in the event log at that moment. Errors come only from the archive.
func (s *pebbleStore) History(past ArchiveReader, from uint64) iter.Seq2[Stored, error] {
	if past == nil {
		past = noArchive
	}
	return func(yield func(Stored, error) bool) {
		for {
			v := s.view()
			// Do not hold a view during the slow archive read. More records may be archived
			// meanwhile, hence the loop.
			if archived := v.meta.Archived; from <= archived.Seq {
				v.Close()
				for e, err := range past(archived, from) {
					if !yield(e, err) || err != nil {
						return
					}
					from = e.Seq + 1
				}
				continue
			}
			defer v.Close()
			for e := range v.Events(from) {
				if !yield(e, nil) {
					return
				}
			}
			return
		}
	}
}

func noArchive(archived Archived, _ uint64) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		yield(Stored{},
			fmt.Errorf("records 1 to %d were archived, but no archive was specified: %w", archived.Seq, fs.ErrNotExist))
	}
}
