package statedb

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// RewriteOptions configures [Rewrite], which rebuilds the state of a Region that lost its quorum or
// is restored from a backup.
type RewriteOptions struct {
	ClusterID string // new cluster ID; empty keeps the snapshot's
	Life      uint64 // 0 keeps the snapshot's
	// Seq and At select a point-in-time restore: the last sequence number and the last Region time
	// (Unix milliseconds) to include. Zero means no limit. A time before the first record yields an
	// empty state.
	Seq    uint64
	At     int64
	Domain Domain
	// Archive reads archived records, or is nil if there is no archive. A point-in-time restore needs
	// it once records have been archived.
	Archive ArchiveReader
	// HasLeaf reports whether the key ring still holds the given wrapping key (a leaf of the key
	// hierarchy). If it is nil, all leaves are assumed to exist.
	HasLeaf func(leaf uint64) bool
	// Inspect, if set, is called with the rebuilt state before the new snapshot is written.
	Inspect func(rows.Reader)
	// Check, if set, is called often, from several goroutines, and before each write to the disk.
	// Its first error ends the rewrite.
	Check func() error
}

// Rewritten is the result of [Rewrite].
type Rewritten struct {
	From Meta // metadata of the input snapshot
	Meta Meta // metadata of the output snapshot
	// Lost lists the IDs of key material that the restored state needs but that was deleted after
	// the restore point. Either the snapshot lacks the material or its wrapping key has been
	// crypto-shredded.
	Lost [][32]byte
}

// Rewrite replays a snapshot's event log up to the restore point in o and writes a new snapshot
// under o's cluster ID and life. Each replayed record must reproduce its stored
// digest. The scratch directory must not exist, and is removed afterwards.
func Rewrite(in io.Reader, scratch string, o RewriteOptions, out io.Writer) (done Rewritten, err error) {
	defer func() { // convert the panic of a failed read into an error
		if p := recover(); p != nil {
			f, ok := p.(readPanic)
			if !ok {
				panic(p)
			}
			err = fmt.Errorf("rewrite state: %w", f.err)
		}
	}()
	if err := os.Mkdir(scratch, 0o700); err != nil {
		return Rewritten{}, fmt.Errorf("rewrite state: %w", err)
	}
	defer os.RemoveAll(scratch) // best-effort cleanup
	// Pebble panics or hangs if a write fails, as on a full disk. It therefore gets a file system that keeps only
	// SSTables on the disk, and falls back to memory. files records the first failure of a write or of the
	// caller's o.Check, which can abort the rewrite. The wrappers around in and out then fail too.
	files := &scratchFS{FS: vfs.NewMem(), disk: vfs.Default, check: o.Check}
	if o.Check == nil {
		files.check = func() error { return nil }
	}
	scanCache := newQueueHead(o.Domain) // only speeds up the replay
	w := rewriter{options: o, files: files, head: scanCache}
	if err := w.run(checkedReader{in, files}, scratch, checkedWriter{out, files}); err != nil {
		if first := files.failed.Load(); first != nil { // err may describe it as a damaged stream
			err = *first
		}
		return Rewritten{}, fmt.Errorf("rewrite state: %w", err)
	}
	return w.Rewritten, nil
}

// rewriter replays the log records of one scratch database into another.
type rewriter struct {
	Rewritten
	options RewriteOptions
	files   *scratchFS
	old     *pebble.DB
	new     *pebble.DB
	head    *queueHead // cached queue head of the new database
}

// run loads the input snapshot into the scratch database w.old, rebuilds the state at the restore
// point in w.new, and writes w.new to out as a snapshot.
func (w *rewriter) run(in io.Reader, scratch string, out io.Writer) (err error) {
	stream, err := newStreamReader(in, stateMagic)
	if err != nil {
		return err
	}
	stateLevel := stream.header.Feature // not the level of the build that wrote the snapshot
	if err := checkLevel(w.options.Domain, stateLevel); err != nil {
		return err
	}

	for name, db := range map[string]**pebble.DB{"old": &w.old, "new": &w.new} {
		*db, err = w.files.openDB(vfs.Default.PathJoin(scratch, name))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, (*db).Close()) }()
	}
	if err := fill(w.old, stream, pebble.NoSync); err != nil {
		return fmt.Errorf("in the frame at byte %d: %w", stream.at, err)
	}
	w.From = stream.header.Meta // the input's metadata
	w.initMeta()                // the output's

	// A replay starts at the first log record, which may have been moved to an archive. The latest state can
	// be copied instead, so that restoring it does not depend on the archive.
	rebuild := w.replay
	wantsLatest := w.options.Seq == 0 && w.options.At == 0 // no restore point, by sequence number or by time
	partlyArchived := w.From.Archived.Seq > 0
	if wantsLatest && partlyArchived {
		rebuild = w.copyRows
	}
	if err := rebuild(); err != nil {
		return err
	}
	if err := w.copySecrets(); err != nil { // key material is not in the log records
		return err
	}

	if o := w.options; o.Inspect != nil { // lets the caller inspect the rebuilt state
		o.Inspect(reader{w.new, panicOnRead})
	}
	return w.stream(out)
}

// initMeta sets the output's identity and the start of its hash chain.
func (w *rewriter) initMeta() {
	w.Meta = Meta{ClusterID: w.From.ClusterID, Region: w.From.Region, Life: w.From.Life}
	if w.options.ClusterID != "" {
		w.Meta.ClusterID = w.options.ClusterID
	}
	if w.options.Life != 0 {
		w.Meta.Life = w.options.Life
	}
	w.Meta.Chain = chainStart(w.Meta.ClusterID, w.Meta.Region, w.Meta.Life)
}

// copyRows copies the state's rows instead of replaying the log. It is used to restore the latest
// state when the log's first records have been archived. The retained records keep their original
// hash chain.
func (w *rewriter) copyRows() error {
	b := w.new.NewBatch()
	defer func() { _ = b.Close() }()
	for key, value := range (reader{w.old, panicOnRead}).Scan(nil, nil) {
		if !hasPrefixIn(snapshotted, key) || key[0] == secrets { // copySecrets handles key material
			continue
		}
		if err := b.Set(key, value, nil); err != nil {
			return err
		}
		if b.Len() > maxBatch {
			if err := w.files.err(); err != nil {
				return err
			}
			if err := b.Commit(pebble.NoSync); err != nil {
				return err
			}
			b.Reset()
		}
	}
	m := w.From
	m.ClusterID, m.Life = w.Meta.ClusterID, w.Meta.Life
	w.Meta = m
	return b.Commit(pebble.NoSync)
}

// replay applies the log records up to the restore point to the new database. The restore point is a
// last sequence number (Seq), a last time (At) or both; zero means no limit.
//
// w.From is the position of the input snapshot, and w.Meta that of the new database, which each record advances.
func (w *rewriter) replay() error {
	o := w.options
	const firstSeq = 1
	input, archive := reader{w.old, panicOnRead}, o.Archive
	for e, err := range input.history(w.From, archive, firstSeq) { // archived records first, then retained ones
		if err != nil {
			return fmt.Errorf("replaying to the restore point requires the complete event log: %w", err)
		}
		if err := w.files.err(); err != nil { // a failed disk write, which is hidden from Pebble
			return err
		}
		record, err := o.Domain.Decode(e.Record)
		if err != nil {
			return fmt.Errorf("record %d: %w", e.Seq, err)
		}
		pastRestorePoint := (o.Seq > 0 && e.Seq > o.Seq) || (o.At > 0 && record.At > o.At)
		if pastRestorePoint {
			break
		}
		if err := w.evolve(e, record); err != nil { // applies the record
			return fmt.Errorf("record %d: %w", e.Seq, err)
		}
	}
	switch {
	case o.Seq > w.Meta.Seq && o.At == 0: // with a time limit too, stopping before o.Seq is no error
		return fmt.Errorf("the event log ends with record %d, before the requested record %d", w.Meta.Seq, o.Seq)
	case w.Meta.Seq == w.From.Seq: // all records were replayed; include the empty Raft entries after them
		w.Meta.Index, w.Meta.Term = w.From.Index, w.From.Term
	}
	return nil
}

func (w *rewriter) evolve(e Stored, record *eventlog.Record) error {
	b := newBatch(w.new, liveReader{reader: reader{w.new, panicOnRead}, head: w.head}, w.Meta)
	defer b.w.b.Close() // only frees memory, so the error is ignored
	b.meta.Index, b.meta.Term = e.Index, e.Term
	if err := b.applyEvents(w.options.Domain, e.Record, record); err != nil {
		return err
	}
	b.storeRecord(e.Record)
	if b.meta.Digest != e.Digest {
		return fmt.Errorf("replay produces digest %s, but the node stored %s", b.meta.Digest, e.Digest)
	}
	if err := b.write(); err != nil {
		return err
	}
	w.Meta = b.meta
	return nil
}

// copySecrets copies the key material that the new state requires, and lists any that is
// unavailable in Lost.
func (w *rewriter) copySecrets() error {
	from := reader{w.old, panicOnRead}
	for id := range w.options.Domain.Materials(reader{w.new, panicOnRead}) {
		if id == [32]byte{} { // marks a rotation that never had key material, so nothing is lost
			continue
		}
		value, ok := from.Get(secretKey(id))
		if ok && w.options.HasLeaf != nil {
			leaf, err := leafOf(value)
			if err != nil {
				return err
			}
			ok = w.options.HasLeaf(leaf)
		}
		if !ok {
			w.Lost = append(w.Lost, id)
			continue
		}
		if err := w.new.Set(secretKey(id), value, pebble.NoSync); err != nil {
			return err
		}
	}
	return nil
}

func (w *rewriter) stream(out io.Writer) error {
	s, err := newStreamWriter(out, stateMagic, w.Meta, levelOf(w.options.Domain, reader{w.new, panicOnRead}))
	if err != nil {
		return err
	}
	for key, value := range (reader{w.new, panicOnRead}).Scan(nil, nil) {
		if !hasPrefixIn(snapshotted, key) {
			continue
		}
		if err := s.row(key, value); err != nil {
			return err
		}
	}
	return s.end()
}
