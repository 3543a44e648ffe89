package statedb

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

// Apply implements eventlog.StateMachine. It does not fsync: a power loss drops only the most
// recent batches, and the durable Raft log replays them.
func (s *pebbleStore) Apply(entries []eventlog.Entry) []eventlog.Result {
	g := s.acquire()
	defer g.unref()
	started := time.Now()
	results := make([]eventlog.Result, len(entries))
	for i, e := range entries {
		if e.Index > s.Meta().Index {
			results[i].Err = s.apply(g, e)
		}
		results[i].Seq = s.Meta().Seq
	}
	g.filter.maintain(g.db)
	s.counters.recordApply(len(entries), time.Since(started))
	return results
}

// apply commits one log entry. It returns ErrStale if the record was rejected and only the applied
// position advanced. Any other error is fatal.
func (s *pebbleStore) apply(g *generation, e eventlog.Entry) error {
	b := s.begin(g)
	b.w.beforeImages = s.cfg.BeforeImages
	err := b.apply(s.cfg.Domain, e)
	if err != nil && !errors.Is(err, eventlog.ErrStale) {
		s.fail(fmt.Sprintf("apply entry %d of term %d as record %d", e.Index, e.Term, b.prev.Seq+1), err)
	}
	s.commit(b)
	return err
}

// batch accumulates the row changes and the new metadata for one log entry.
type batch struct {
	w       *writer
	meta    Meta
	prev    Meta
	applied *eventlog.Record // for Change.Record
}

func (s *pebbleStore) begin(g *generation) *batch {
	return newBatch(g.db, g.liveReader(s.fail), s.Meta())
}

func newBatch(db *pebble.DB, r liveReader, m Meta) *batch {
	before := rows.NewCache(r)
	w := &writer{Overlay: rows.NewOverlay(before), before: before, base: r, b: db.NewBatch(), digest: m.Digest}
	return &batch{w: w, meta: m, prev: m}
}

// apply stages a Raft entry, which holds a log record and wrapped key material, in the batch. It checks the
// leader's state digest if the record has one, stores the material, applies the record's events, appends the
// record to the event log, and deletes the records that the leader has archived.
//
// If the record was proposed in another term than the entry's, its events may have been decided on outdated
// state. apply then only advances the Raft position, and returns ErrStale.
func (b *batch) apply(d Domain, e eventlog.Entry) error {
	if e.Term < b.meta.Term {
		return fmt.Errorf("entry's term is lower than the applied term %d", b.meta.Term)
	}
	b.meta.Index, b.meta.Term = e.Index, e.Term
	if e.Data == nil { // an entry without a log record only advances the Raft position
		return nil
	}
	raw, materials, err := d.Split(e.Data)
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
	if err := b.checkLeaderDigest(record.Hash); err != nil {
		return err
	}
	for _, secret := range materials {
		b.w.Put(secretKey(secret.ID), canonical.Marshal(secretRow{Leaf: secret.Leaf, Wrapped: secret.Wrapped}))
	}
	if err := b.applyEvents(d, raw, record); err != nil {
		return err
	}
	b.storeRecord(raw)
	return b.truncateArchived(d, record.Archived)
}

// truncateArchived deletes the event log up to and including the archived record last. It is
// idempotent, because a leader repeats the request after an append with an unknown outcome.
func (b *batch) truncateArchived(d Domain, last *eventlog.Link) error {
	archived := b.meta.Archived
	if last == nil || last.Seq <= archived.Seq {
		return nil
	}
	e, ok := b.w.base.Event(last.Seq)
	if !ok || e.Chain != last.Chain || last.Seq == b.meta.Seq {
		return fmt.Errorf("%w: the leader archived record %d, which does not match this node's event log",
			ErrDiverged, last.Seq)
	}
	if archived.Seq == 0 {
		first, _ := b.w.base.Event(1)
		record, err := d.Decode(first.Record)
		if err != nil {
			return fmt.Errorf("record 1: %w", err)
		}
		archived.CreatedAt = record.At
	}
	archived.Seq, archived.Chain = last.Seq, last.Chain
	b.meta.Archived = archived
	return b.w.b.DeleteRange(eventKey(0), eventKey(archived.Seq+1), nil)
}

// checkLeaderDigest returns ErrDiverged if the leader's state digest differs from this node's at
// the same sequence number.
func (b *batch) checkLeaderDigest(leader *eventlog.StateHash) error {
	if leader == nil {
		return nil
	}
	own, known := b.meta.Digest, leader.Seq == b.meta.Seq
	if !known {
		var e Stored
		e, known = b.w.base.Event(leader.Seq)
		own = e.Digest
	}
	switch {
	case !known:
		return fmt.Errorf(
			"%w: the leader sent a digest for record %d, but this node is at record %d and cannot compare it",
			ErrDiverged, leader.Seq, b.meta.Seq,
		)
	case own != leader.Digest:
		return fmt.Errorf("%w: after record %d the local digest is %s and the leader's is %s",
			ErrDiverged, leader.Seq, own, Digest(leader.Digest))
	}
	return nil
}

// applyEvents applies a record's events under the next sequence number and advances the hash chain and
// the state digest.
func (b *batch) applyEvents(d Domain, raw []byte, record *eventlog.Record) error {
	seq := b.meta.Seq + 1
	if err := d.Evolve(b.w, seq, record); err != nil {
		return fmt.Errorf("apply events: %w", err)
	}
	b.w.flush()
	b.applied = record
	b.meta.Seq, b.meta.At = seq, record.At
	b.meta.Chain = ChainNext(b.meta.Chain, raw)
	b.meta.Digest = b.w.digest
	return nil
}

// storeRecord adds the record that was just applied to the event log.
func (b *batch) storeRecord(raw []byte) {
	b.w.set(eventKey(b.meta.Seq), canonical.Marshal(Stored{
		Index: b.meta.Index, Term: b.meta.Term, Chain: b.meta.Chain, Digest: b.meta.Digest, Record: raw,
	}))
}

// commit writes the batch, calls OnApply to invalidate caches, and only then wakes the goroutines
// waiting for the applied position.
func (s *pebbleStore) commit(b *batch) {
	defer b.w.b.Close() // only frees memory, so the error is ignored
	b.w.set(metaKey(), b.meta.encode())
	s.writing.Store(b.meta.Seq) // publish the sequence number before its rows become readable
	if err := b.write(); err != nil {
		s.fail("write state", err)
	}
	s.counters.batches.Add(1)
	if s.cfg.OnApply != nil {
		s.cfg.OnApply(Change{
			Seq:    b.meta.Seq,
			At:     b.meta.At,
			Keys:   b.w.changed,
			Erased: b.w.erased,
			Meta:   &b.meta,
			Record: b.applied,
			Before: b.w.previous,
		})
	}
	s.meta.Store(&b.meta)
	s.applied.Broadcast()
}

// write commits the batch without fsync and refreshes the cached first key of the Domain's queue
// (see Queued).
func (b *batch) write() error {
	if err := b.w.b.Commit(pebble.NoSync); err != nil {
		return err
	}
	b.w.base.head.refresh(b.w.base.reader, b.w.dequeued)
	return nil
}

// writer buffers a record's row changes in an overlay on the database. Rows such as counters change
// with every command, and buffering writes and hashes each of them only once.
type writer struct {
	*rows.Overlay
	before   rows.Reader // cached view of the rows before this record
	base     liveReader
	b        *pebble.Batch
	digest   Digest
	changed  [][]byte
	erased   []uint64
	dequeued bool // the batch deletes rows from the domain's queue

	beforeImages bool
	previous     [][]byte // parallel to changed, if beforeImages is set
}

var _ rows.Writer = (*writer)(nil)

// Put implements rows.Writer.
func (w *writer) Put(key, value []byte) {
	w.checkWritable(key)
	w.Overlay.Put(key, value)
}

// Delete implements rows.Writer.
func (w *writer) Delete(key []byte) {
	w.checkWritable(key)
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

// flush moves the row changes that w has buffered for one log record into the Pebble batch. It also updates
// the state digest, a hash over the state's rows by which nodes detect that they have diverged.
//
// For the Config.OnApply callback, it lists the changed rows other than key material in w.changed and, if
// w.beforeImages is set, their old values in w.previous.
func (w *writer) flush() {
	for key := range w.Touched() {
		old, had := w.before.Get(key)
		value, exists := w.Get(key)
		if had == exists && bytes.Equal(old, value) {
			continue
		}
		inDigest := hasPrefixIn(digested, key) // a row's first byte is its type, and the digest covers only some
		if had && inDigest {
			w.digest.Sub(key, old)
		}
		if exists && inDigest {
			w.digest.Add(key, value)
		}
		if exists {
			w.set(key, value)
		} else {
			w.remove(key)
		}
		if isKeyMaterial := key[0] == secrets; isKeyMaterial {
			continue
		}
		w.changed = append(w.changed, key)
		if w.beforeImages {
			if had && old == nil { // distinguish an empty index row from a missing one
				old = []byte{}
			}
			w.previous = append(w.previous, old)
		}
	}
}

func (w *writer) set(key, value []byte) {
	w.base.willPut(key)
	if err := w.b.Set(key, value, nil); err != nil {
		w.base.fail("write state", err)
	}
}

func (w *writer) remove(key []byte) {
	w.dequeued = w.dequeued || w.base.head.inQueue(key)
	if err := w.b.Delete(key, nil); err != nil {
		w.base.fail("write state", err)
	}
}

// checkWritable panics if the Domain may not write key. That is a programming error, which would
// recur on every node.
func (w *writer) checkWritable(key []byte) {
	if !hasPrefixIn(domainWritable, key) || len(key) > maxKey {
		panic(fmt.Sprintf("keystore: the domain may not write row %q", key))
	}
}
