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

// run loads the input snapshot into the scratch database r.old, rebuilds the state at the restore
// point in r.new, and writes r.new to out as a snapshot.
func (r *rewriter) run(in io.Reader, scratch string, out io.Writer) (err error) {
	stream, err := newStreamReader(in, stateMagic)
	if err != nil {
		return err
	}
	stateLevel := stream.header.Feature // not the level of the build that wrote the snapshot
	if err := checkLevel(r.options.Domain, stateLevel); err != nil {
		return err
	}

	for name, db := range map[string]**pebble.DB{"old": &r.old, "new": &r.new} {
		*db, err = r.files.openDB(vfs.Default.PathJoin(scratch, name))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, (*db).Close()) }()
	}
	if err := fill(r.old, stream, pebble.NoSync); err != nil {
		return fmt.Errorf("in the frame at byte %d: %w", stream.at, err)
	}
	r.From = stream.header.Meta // the input's metadata
	r.initMeta()                // the output's

	// A replay starts at the first log record, which may have been moved to an archive. The latest state can
	// be copied instead, so that restoring it does not depend on the archive.
	rebuild := r.replay
	wantsLatest := r.options.Seq == 0 && r.options.At == 0 // no restore point, by sequence number or by time
	partlyArchived := r.From.Archived.Seq > 0
	if wantsLatest && partlyArchived {
		rebuild = r.copyRows
	}
	if err := rebuild(); err != nil {
		return err
	}
	if err := r.copySecrets(); err != nil { // key material is not in the log records
		return err
	}

	if o := r.options; o.Inspect != nil { // lets the caller inspect the rebuilt state
		o.Inspect(reader{r.new, panicOnRead})
	}
	return r.stream(out)
}

// initMeta sets the output's identity and the start of its hash chain.
func (r *rewriter) initMeta() {
	r.Meta = Meta{ClusterID: r.From.ClusterID, Region: r.From.Region, Life: r.From.Life}
	if r.options.ClusterID != "" {
		r.Meta.ClusterID = r.options.ClusterID
	}
	if r.options.Life != 0 {
		r.Meta.Life = r.options.Life
	}
	r.Meta.Chain = chainStart(r.Meta.ClusterID, r.Meta.Region, r.Meta.Life)
}

// copyRows copies the state's rows instead of replaying the log. It is used to restore the latest
// state when the log's first records have been archived. The retained records keep their original
// hash chain.
func (r *rewriter) copyRows() error {
	b := r.new.NewBatch()
	defer func() { _ = b.Close() }()
	for key, value := range (reader{r.old, panicOnRead}).Scan(nil, nil) {
		if !hasPrefixIn(snapshotted, key) || key[0] == secrets { // copySecrets handles key material
			continue
		}
		if err := b.Set(key, value, nil); err != nil {
			return err
		}
		if b.Len() > maxBatch {
			if err := r.files.err(); err != nil {
				return err
			}
			if err := b.Commit(pebble.NoSync); err != nil {
				return err
			}
			b.Reset()
		}
	}
	m := r.From
	m.ClusterID, m.Life = r.Meta.ClusterID, r.Meta.Life
	r.Meta = m
	return b.Commit(pebble.NoSync)
}

// replay applies the log records up to the restore point to the new database. The restore point is a
// last sequence number (Seq), a last time (At) or both; zero means no limit.
//
// r.From is the position of the input snapshot, and r.Meta that of the new database, which each record advances.
func (r *rewriter) replay() error {
	o := r.options
	const firstSeq = 1
	input, archive := reader{r.old, panicOnRead}, o.Archive
	for e, err := range input.history(r.From, archive, firstSeq) { // archived records first, then retained ones
		if err != nil {
			return fmt.Errorf("replaying to the restore point requires the complete event log: %w", err)
		}
		if err := r.files.err(); err != nil { // a failed disk write, which is hidden from Pebble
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
		if err := r.evolve(e, record); err != nil { // applies the record
			return fmt.Errorf("record %d: %w", e.Seq, err)
		}
	}
	switch {
	case o.Seq > r.Meta.Seq && o.At == 0: // with a time limit too, stopping before o.Seq is no error
		return fmt.Errorf("the event log ends with record %d, before the requested record %d", r.Meta.Seq, o.Seq)
	case r.Meta.Seq == r.From.Seq: // all records were replayed; include the empty Raft entries after them
		r.Meta.Index, r.Meta.Term = r.From.Index, r.From.Term
	}
	return nil
}

func (r *rewriter) evolve(s Stored, record *eventlog.Record) error {
	b := newBatch(r.new, liveReader{reader: reader{r.new, panicOnRead}, head: r.head}, r.Meta)
	defer b.w.b.Close() // only frees memory, so the error is ignored
	b.meta.Index, b.meta.Term = s.Index, s.Term
	if err := b.applyEvents(r.options.Domain, s.Record, record); err != nil {
		return err
	}
	b.storeRecord(s.Record)
	if b.meta.Digest != s.Digest {
		return fmt.Errorf("replay produces digest %s, but the node stored %s", b.meta.Digest, s.Digest)
	}
	if err := b.write(); err != nil {
		return err
	}
	r.Meta = b.meta
	return nil
}

// copySecrets copies the key material that the new state requires, and lists any that is
// unavailable in Lost.
func (r *rewriter) copySecrets() error {
	from := reader{r.old, panicOnRead}
	for id := range r.options.Domain.Materials(reader{r.new, panicOnRead}) {
		if id == [32]byte{} { // marks a rotation that never had key material, so nothing is lost
			continue
		}
		value, ok := from.Get(secretKey(id))
		if ok && r.options.HasLeaf != nil {
			leaf, err := leafOf(value)
			if err != nil {
				return err
			}
			ok = r.options.HasLeaf(leaf)
		}
		if !ok {
			r.Lost = append(r.Lost, id)
			continue
		}
		if err := r.new.Set(secretKey(id), value, pebble.NoSync); err != nil {
			return err
		}
	}
	return nil
}

func (r *rewriter) stream(out io.Writer) error {
	s, err := newStreamWriter(out, stateMagic, r.Meta, levelOf(r.options.Domain, reader{r.new, panicOnRead}))
	if err != nil {
		return err
	}
	for key, value := range (reader{r.new, panicOnRead}).Scan(nil, nil) {
		if !hasPrefixIn(snapshotted, key) {
			continue
		}
		if err := s.row(key, value); err != nil {
			return err
		}
	}
	return s.end()
}
