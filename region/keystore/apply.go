package keystore

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Apply implements eventlog.StateMachine. Batches are not synced: what a power loss takes from this
// database it takes from the end, and the log, which is synced, brings it again.
func (s *Store) Apply(entries []eventlog.Entry) []eventlog.Result {
	g := s.acquire()
	defer g.drop()
	began := time.Now()
	results := make([]eventlog.Result, len(entries))
	for i, e := range entries {
		if e.Index > s.Meta().Index {
			results[i].Err = s.apply(g, e)
		}
		results[i].Seq = s.Meta().Seq
	}
	g.absent.learn(g.db)
	s.tallies.applied(len(entries), time.Since(began))
	return results
}

// apply makes an entry part of the state. ErrStale: only the position moved.
func (s *Store) apply(g *generation, e eventlog.Entry) error {
	b := s.begin(g)
	err := b.apply(s.cfg.Domain, e)
	if err != nil && !errors.Is(err, eventlog.ErrStale) {
		s.fail(fmt.Sprintf("apply entry %d of term %d as record %d", e.Index, e.Term, b.was.Seq+1), err)
	}
	s.commit(b)
	return err
}

// batch is an entry on its way into the database: its rows, and the position that it leads to.
type batch struct {
	w    *writer
	meta Meta
	was  Meta
}

func (s *Store) begin(g *generation) *batch { return newBatch(g.db, g.newest(s.fail), s.Meta()) }

func newBatch(db *pebble.DB, r newest, m Meta) *batch {
	before := rows.NewOnce(r)
	return &batch{w: &writer{Overlay: rows.NewOverlay(before), before: before, base: r, b: db.NewBatch(), digest: m.Digest}, meta: m, was: m}
}

// apply adds an entry. ErrStale: only the position moved.
func (b *batch) apply(d Domain, e eventlog.Entry) error {
	if e.Term < b.meta.Term {
		return fmt.Errorf("term went back from %d", b.meta.Term)
	}
	b.meta.Index, b.meta.Term = e.Index, e.Term
	if e.Data == nil {
		return nil
	}
	raw, beside, err := d.Split(e.Data)
	if err != nil {
		return fmt.Errorf("split: %w", err)
	}
	record, err := d.Decode(raw)
	if err != nil {
		return fmt.Errorf("decode: %w", err)
	}
	if record.Term != e.Term {
		return eventlog.ErrStale
	}
	if err := b.agrees(record.Hash); err != nil {
		return err
	}
	for _, secret := range beside {
		b.w.Put(SecretKey(secret.ID), canonical.Marshal(secretRow{Leaf: secret.Leaf, Wrapped: secret.Wrapped}))
	}
	if err := b.record(d, raw, record); err != nil {
		return err
	}
	b.keep(raw)
	return b.leave(d, record.Archived)
}

// leave removes the records that leave the event log. That they have left already is nothing: a leader whose record was of
// unknown outcome says it again.
func (b *batch) leave(d Domain, last *eventlog.Link) error {
	gone := b.meta.Archived
	if last == nil || last.Seq <= gone.Seq {
		return nil
	}
	e, ok := b.w.base.event(last.Seq)
	if !ok || e.Chain != last.Chain || last.Seq == b.meta.Seq {
		return fmt.Errorf("%w: its leader archived record %d, which is another one here", ErrDiverged, last.Seq)
	}
	if gone.Seq == 0 {
		first, _ := b.w.base.event(1)
		record, err := d.Decode(first.Record)
		if err != nil {
			return fmt.Errorf("record 1: %w", err)
		}
		gone.Born = record.At
	}
	gone.Seq, gone.Chain = last.Seq, last.Chain
	b.meta.Archived = gone
	return b.w.b.DeleteRange(eventKey(0), eventKey(gone.Seq+1), nil)
}

// agrees compares the digest that the leader stated with this node's own after the same record.
func (b *batch) agrees(stated *eventlog.StateHash) error {
	if stated == nil {
		return nil
	}
	own, known := b.meta.Digest, stated.Seq == b.meta.Seq
	if !known {
		var e Stored
		e, known = b.w.base.event(stated.Seq)
		own = e.Digest
	}
	switch {
	case !known:
		return fmt.Errorf("%w: its leader states a digest after record %d, this node has %d records", ErrDiverged, stated.Seq, b.meta.Seq)
	case own != stated.Digest:
		return fmt.Errorf("%w: after record %d its digest is %s, its leader's %s", ErrDiverged, stated.Seq, own, Digest(stated.Digest))
	}
	return nil
}

// record makes a record part of the state, at the next seq.
func (b *batch) record(d Domain, raw []byte, record *eventlog.Record) error {
	seq := b.meta.Seq + 1
	if err := d.Evolve(b.w, seq, record); err != nil {
		return fmt.Errorf("evolve: %w", err)
	}
	b.w.settle()
	b.meta.Seq, b.meta.At = seq, record.At
	b.meta.Chain = ChainNext(b.meta.Chain, raw)
	b.meta.Digest = b.w.digest
	return nil
}

// keep adds the newest record to the event log.
func (b *batch) keep(raw []byte) {
	b.w.set(eventKey(b.meta.Seq), canonical.Marshal(Stored{
		Index: b.meta.Index, Term: b.meta.Term, Chain: b.meta.Chain, Digest: b.meta.Digest, Record: raw,
	}))
}

// commit makes the batch readable and tells of it: first the caches, then the calls that wait.
func (s *Store) commit(b *batch) {
	defer b.w.b.Close() // returns memory; there is nothing in its error
	b.w.set(metaKey(), b.meta.encode())
	s.writing.Store(b.meta.Seq) // before they can be read
	if err := b.write(); err != nil {
		s.fail("write state", err)
	}
	s.tallies.batches.Add(1)
	if s.cfg.OnApply != nil {
		s.cfg.OnApply(Change{Seq: b.meta.Seq, At: b.meta.At, Keys: b.w.changed, Erased: b.w.erased})
	}
	s.meta.Store(&b.meta)
	s.applied.call()
}

// write makes the rows readable, and where the queue begins known.
func (b *batch) write() error {
	if err := b.w.b.Commit(pebble.NoSync); err != nil {
		return err
	}
	b.w.base.front.learn(b.w.base.reader, b.w.taken)
	return nil
}

// writer is the rows as a record makes them. Its changes lie over the database until all of them are known: many rows, such as
// counters, change with each command.
type writer struct {
	*rows.Overlay
	before  rows.Reader // the rows of base
	base    newest
	b       *pebble.Batch
	digest  Digest
	changed [][]byte
	erased  []uint64
	taken   bool // rows were taken out of the queue
}

var _ rows.Writer = (*writer)(nil)

// Put implements rows.Writer.
func (w *writer) Put(key, value []byte) {
	w.allow(key)
	w.Overlay.Put(key, value)
}

// Delete implements rows.Writer.
func (w *writer) Delete(key []byte) {
	w.allow(key)
	if old, had := w.secret(key); had {
		leaf, err := leafOf(old)
		if err != nil {
			w.base.fail("read state", err)
		}
		w.erased = append(w.erased, leaf)
	}
	w.Overlay.Delete(key)
}

func (w *writer) secret(key []byte) (value []byte, ok bool) {
	if key[0] != secrets {
		return nil, false
	}
	return w.Get(key)
}

// settle puts the rows that have changed into the batch and brings the digest up to date.
func (w *writer) settle() {
	for key := range w.Touched() {
		old, had := w.before.Get(key)
		value, there := w.Get(key)
		if had == there && bytes.Equal(old, value) {
			continue
		}
		if had && has(digested, key) {
			w.digest.Sub(key, old)
		}
		if there && has(digested, key) {
			w.digest.Add(key, value)
		}
		if there {
			w.set(key, value)
		} else {
			w.remove(key)
		}
		if key[0] != secrets {
			w.changed = append(w.changed, key)
		}
	}
}

func (w *writer) set(key, value []byte) {
	w.base.puts(key)
	if err := w.b.Set(key, value, nil); err != nil {
		w.base.fail("write state", err)
	}
}

func (w *writer) remove(key []byte) {
	w.taken = w.taken || w.base.front.holds(key)
	if err := w.b.Delete(key, nil); err != nil {
		w.base.fail("write state", err)
	}
}

// allow panics on a key that the domain may not write: that would be a defect of the domain, which every node has.
func (w *writer) allow(key []byte) {
	if !has(evolvable, key) || len(key) > maxKey {
		panic(fmt.Sprintf("keystore: the domain may not write row %q", key))
	}
}
