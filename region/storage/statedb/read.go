package statedb

import (
	"bytes"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/meridian-kms/meridian/keyengine/rows"
)

// reader implements rows.Reader on a Pebble database or snapshot.
type reader struct {
	src  pebble.Reader
	fail func(op string, err error) // reports a fatal read error and never returns
}

// Get implements rows.Reader. It returns a copy of the value.
func (r reader) Get(key []byte) ([]byte, bool) {
	v, closer, err := r.src.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false
	}
	if err != nil {
		r.fail("read state", err)
	}
	v = bytes.Clone(v)
	if err := closer.Close(); err != nil {
		r.fail("read state", err)
	}
	return v, true
}

// Scan implements rows.Reader. It reads a consistent view taken when iteration starts.
func (r reader) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		lower := prefix
		if after != nil && bytes.Compare(after, prefix) >= 0 {
			lower = append(bytes.Clone(after), 0)
		}
		r.between(lower, prefixEnd(prefix))(yield)
	}
}

// between yields the rows with keys in [lower, upper).
func (r reader) between(lower, upper []byte) iter.Seq2[[]byte, []byte] {
	return r.scan(lower, upper, scanPause)
}

// scan is like between, but sleeps for pause after each time slice to limit CPU use.
func (r reader) scan(lower, upper []byte, pause time.Duration) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		it, err := r.src.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if err != nil {
			r.fail("scan state", err)
		}
		defer it.Close() // Close returns the same error as it.Error
		m := scanPacer{pause: pause}
		for ok := it.First(); ok; ok = it.Next() {
			v, err := it.ValueAndErr()
			if err != nil {
				r.fail("scan state", err)
			}
			if !yield(it.Key(), v) {
				return
			}
			m.row()
		}
		// A failed scan must not be mistaken for a complete one.
		if err := it.Error(); err != nil {
			r.fail("scan state", err)
		}
	}
}

// liveReader reads the latest state. It uses a Bloom filter to skip lookups of missing rows, and
// the cached first key of the Domain's queue to skip tombstones.
type liveReader struct {
	reader
	filter *keyFilter // nil sends every lookup to Pebble
	head   *queueHead
}

// Get implements rows.Reader.
func (r liveReader) Get(key []byte) ([]byte, bool) {
	if r.filter != nil && r.filter.definitelyAbsent(key) {
		return nil, false
	}
	return r.reader.Get(key)
}

// Scan implements rows.Reader.
func (r liveReader) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	if r.head.isHeadScan(prefix, after) {
		return r.between(r.head.lowerBound(), prefixEnd(prefix))
	}
	return r.reader.Scan(prefix, after)
}

// willPut adds key to the Bloom filter and updates the cached first key of the Domain's queue. It
// must be called before the row becomes readable.
func (r liveReader) willPut(key []byte) {
	if r.filter != nil {
		r.filter.willPut(key)
	}
	r.head.willPut(key)
}

// Events yields the event log's records, starting at sequence number from.
func (r reader) Events(from uint64) iter.Seq[Stored] {
	return func(yield func(Stored) bool) {
		var after []byte
		if from > 0 {
			after = eventKey(from - 1)
		}
		for k, v := range r.Scan([]byte("e/"), after) {
			e, err := decodeStored(k, v)
			if err != nil {
				r.fail("read event log", err)
			}
			if !yield(e) {
				return
			}
		}
	}
}

func (r reader) Event(seq uint64) (Stored, bool) {
	v, ok := r.Get(eventKey(seq))
	if !ok {
		return Stored{}, false
	}
	e, err := decodeStored(eventKey(seq), v)
	if err != nil {
		r.fail("read event log", err)
	}
	return e, true
}

// Get implements rows.Reader on the latest state.
func (s *pebbleStore) Get(key []byte) ([]byte, bool) {
	g := s.acquire()
	defer g.unref()
	return g.liveReader(s.fail).Get(key)
}

// Scan implements rows.Reader on a consistent view of the state, taken when iteration starts.
func (s *pebbleStore) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		g := s.acquire()
		defer g.unref()
		g.liveReader(s.fail).Scan(prefix, after)(yield)
	}
}

// Events yields the event log's records from sequence number from through the last one applied when
// iteration starts.
func (s *pebbleStore) Events(from uint64) iter.Seq[Stored] {
	return func(yield func(Stored) bool) {
		g := s.acquire()
		defer g.unref()
		reader{g.db, s.fail}.Events(from)(yield)
	}
}

// Event returns the log record with sequence number seq, if the event log retains it.
func (s *pebbleStore) Event(seq uint64) (Stored, bool) {
	g := s.acquire()
	defer g.unref()
	return reader{g.db, s.fail}.Event(seq)
}

// CreatedAt returns the Region time of the first log record in Unix milliseconds, or 0 if the log is
// empty.
func (s *pebbleStore) CreatedAt() int64 {
	if archived := s.Meta().Archived; archived.Seq > 0 {
		return archived.CreatedAt
	}
	e, ok := s.Event(1)
	if !ok {
		return 0
	}
	r, err := s.cfg.Domain.Decode(e.Record)
	if err != nil {
		s.fail("read the first record", err)
		return 0
	}
	return r.At
}

// View is a point-in-time view of the store. It pins disk space, so close it promptly.
type View interface {
	rows.Reader

	Meta() Meta
	Event(seq uint64) (Stored, bool)
	Events(from uint64) iter.Seq[Stored]
	HistoryBytes() int64
	OldestRecordTime() int64
	OldestSegment(size int) (Segment, bool)
	Close()
}

type pebbleView struct {
	reader
	domain Domain
	meta   Meta
	snap   *pebble.Snapshot
	gen    *generation
	once   sync.Once
}

// View returns a point-in-time view of the latest state. The caller must close it.
func (s *pebbleStore) View() View { return s.view() }

func (s *pebbleStore) view() *pebbleView {
	g := s.acquire()
	snap := g.db.NewSnapshot()
	v := &pebbleView{reader: reader{snap, s.fail}, domain: s.cfg.Domain, snap: snap, gen: g}
	// Read the metadata from the Pebble snapshot, because s.meta may belong to a different batch.
	b, ok := v.Get(metaKey())
	if !ok {
		s.fail("read state", errors.New("metadata row is missing"))
	}
	var err error
	if v.meta, err = decodeMeta(b); err != nil {
		s.fail("read state", err)
	}
	return v
}

// Meta returns the store's metadata as of the view.
func (v *pebbleView) Meta() Meta { return v.meta }

// Close releases the view. It is idempotent.
func (v *pebbleView) Close() {
	v.once.Do(func() {
		v.snap.Close() // fails only on a double close, which once prevents
		v.gen.unref()
	})
}
