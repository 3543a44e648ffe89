package statedb

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// Check implements eventlog.StateMachine. It validates a whole snapshot. One in a newer format is fatal,
// because the Region has been upgraded beyond this build. So is one that contradicts the applied records, which its
// installation would erase.
func (s *pebbleStore) Check(r io.Reader) error {
	in, err := s.open(r, stateMagic)
	if errors.Is(err, format.ErrNewer) {
		s.fail("check snapshot", err)
	}
	if err != nil {
		return fmt.Errorf("check snapshot: %w", err)
	}

	own, theirs := s.Meta(), in.header.Meta
	contradicts := own.Index < theirs.Index && own.Seq > theirs.Seq
	a := newAudit(theirs)
	compare := func([]byte, []byte) error {
		contradicts = contradicts || (a.last.Seq == own.Seq && a.last.Chain != own.Chain)
		return nil
	}
	_ = compare(nil, nil) // with the last archived record
	if err := a.read(in, compare); err != nil {
		return fmt.Errorf("check snapshot: %w", err)
	}
	if contradicts && own.Seq > 0 && own.Life == theirs.Life {
		return s.fatal(fmt.Errorf("%w: the leader's snapshot lacks record %d", eventlog.ErrContradicted, own.Seq))
	}
	return nil
}

// Restore implements eventlog.StateMachine. It loads the snapshot into a new database and switches to
// that database only after it is validated and durable. It changes nothing if the current state
// already includes the snapshot. A marker, which is a snapshot without rows that refers to this node's
// own state, is only checked against that state.
func (s *pebbleStore) Restore(r io.Reader) error { return s.restore(r, s.install) }

// restore calls install if the state needs the snapshot in r.
func (s *pebbleStore) restore(r io.Reader, install func(*streamReader) error) error {
	buffered := bufio.NewReader(r)
	magic, isMarker := stateMagic, false
	if prefix, err := buffered.Peek(len(markerMagic)); err == nil && string(prefix) == markerMagic {
		magic, isMarker = markerMagic, true
	}
	in, err := s.open(buffered, magic)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if isMarker {
		return s.checkMarker(in)
	}
	if s.contains(in.header.Meta) {
		return nil
	}
	return install(in)
}

// install replaces the state with a snapshot.
func (s *pebbleStore) install(in *streamReader) error {
	g, err := s.loadSnapshot(in)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if err := s.dir.setCurrent(g.name); err != nil {
		// After this failure, the CURRENT file may name either the old or the new database, as
		// after a crash. Only a restart can recover safely.
		s.fail("restore", err)
	}
	s.swap(g, in.header.Meta)
	return nil
}

// checkMarker handles a snapshot that is only a marker, a reference to this node's own state. It
// verifies that the state still contains the record that the marker names.
func (s *pebbleStore) checkMarker(in *streamReader) error {
	err := in.each(func([]byte, []byte) error { return errors.New("snapshot marker unexpectedly contains rows") })
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if !s.contains(in.header.Meta) {
		return fmt.Errorf("restore: local state no longer contains record %d, which the snapshot marker refers to",
			in.header.Meta.Seq)
	}
	return nil
}

// open reads a snapshot's header and rejects another cluster, another Region or an unsupported
// feature level.
func (s *pebbleStore) open(r io.Reader, magic string) (*streamReader, error) {
	in, err := newStreamReader(r, magic)
	if err != nil {
		return nil, err
	}
	if err := in.header.Meta.checkOwner(s.cfg.ClusterID, s.cfg.Region); err != nil {
		return nil, err
	}
	return in, checkLevel(s.cfg.Domain, in.header.Feature)
}

// contains reports whether the current state equals or descends from the snapshot described by m.
// It uses the position inside the snapshot, because Raft's snapshot index also counts barriers,
// which the store never sees.
func (s *pebbleStore) contains(m Meta) bool {
	now := s.Meta()
	if m.Life != now.Life || m.Index > now.Index || m.Seq > now.Seq {
		return false
	}
	switch archived := now.Archived.Seq; {
	case m.Seq < archived: // the record is archived and cannot be compared, but only committed records are archived
		return true
	case m.Seq == archived:
		return m.Chain == now.start().Chain
	}
	e, ok := s.Event(m.Seq)
	return ok && e.Chain == m.Chain
}

// loadSnapshot writes a snapshot's rows to a new, durable database. On error it deletes that
// database.
func (s *pebbleStore) loadSnapshot(in *streamReader) (*generation, error) {
	name, err := s.dir.next()
	if err != nil {
		return nil, err
	}
	remove := func() error { return s.cfg.FS.RemoveAll(s.dir.path(name)) }
	g, err := s.openGeneration(name, false)
	if err != nil {
		return nil, errors.Join(err, remove())
	}
	if err := fill(g.db, in, pebble.Sync); err != nil {
		return nil, errors.Join(err, g.db.Close(), remove())
	}
	return g, nil
}

// maxBatch is the size in bytes above which a bulk-load batch is committed.
const maxBatch = 1 << 20

// fill loads a snapshot's rows into db. last applies to the final batch.
func fill(db *pebble.DB, in *streamReader, last *pebble.WriteOptions) error {
	b := db.NewBatch()
	defer func() { _ = b.Close() }()
	err := newAudit(in.header.Meta).read(in, func(key, value []byte) error {
		if b.Len() > maxBatch {
			if err := b.Commit(pebble.NoSync); err != nil {
				return err
			}
			b.Reset()
		}
		return b.Set(key, value, nil)
	})
	if err != nil {
		return err
	}
	if err := b.Set(metaKey(), in.header.Meta.encode(), nil); err != nil {
		return err
	}
	if err := b.Commit(last); err != nil {
		return err
	}
	return db.Flush()
}

// swap makes g the current database. The previous one is deleted after its readers finish.
func (s *pebbleStore) swap(g *generation, m Meta) {
	s.writing.Store(m.Seq)
	g.chainVerified.Store(m.Seq)
	g.filter.maintain(g.db)
	old := s.current.Swap(g)
	if s.cfg.OnApply != nil {
		s.cfg.OnApply(Change{Seq: m.Seq, At: m.At, All: true, Meta: &m})
	}
	s.meta.Store(&m)
	s.applied.Broadcast()
	old.unref()
	s.retiring.Go(func() { s.retire(old) })
}

func (s *pebbleStore) retire(old *generation) {
	<-old.idle
	err := old.close()
	if err == nil { // otherwise Pebble may still use the files; the next Open removes them
		err = s.cfg.FS.RemoveAll(s.dir.path(old.name))
	}
	if err != nil {
		s.cfg.Logger.Warn("could not delete an obsolete state database", "err", err)
	}
}

// audit recomputes a snapshot's hash chain and digest from its rows, to verify its header.
type audit struct {
	want   Meta
	digest Digest
	last   Stored
}

func newAudit(m Meta) *audit {
	return &audit{want: m, last: m.start()}
}

// read calls f for every row of the snapshot and then checks the rows against the header.
func (a *audit) read(in *streamReader, f func(key, value []byte) error) error {
	err := in.each(func(key, value []byte) error {
		if err := a.add(key, value); err != nil {
			return err
		}
		return f(key, value)
	})
	if err != nil {
		return err
	}
	return a.finish()
}

func (a *audit) add(key, value []byte) error {
	if hasPrefixIn(digested, key) {
		a.digest.Add(key, value)
	}
	if key[0] != events {
		return nil
	}
	e, err := decodeStored(key, value)
	if err != nil {
		return err
	}
	if e.Seq != a.last.Seq+1 {
		return fmt.Errorf("gap in the event log: record %d follows record %d", e.Seq, a.last.Seq)
	}
	if ChainNext(a.last.Chain, e.Record) != e.Chain {
		return fmt.Errorf("the hash chain breaks at record %d", e.Seq)
	}
	a.last = e
	return nil
}

func (a *audit) finish() error {
	switch m := a.want; {
	case a.last.Seq != m.Seq || a.last.Index > m.Index || a.last.Term > m.Term:
		return fmt.Errorf("event log ends with record %d at Raft index %d, but the header has record %d at index %d",
			a.last.Seq, a.last.Index, m.Seq, m.Index)
	case a.last.Chain != m.Chain:
		return errors.New("hash chain head does not match the metadata")
	case a.digest != m.Digest:
		return fmt.Errorf("state rows have digest %s, expected %s", a.digest, m.Digest)
	}
	return nil
}
