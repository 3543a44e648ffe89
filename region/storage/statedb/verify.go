package statedb

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"regexp"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

// maxProblems caps Report.Problems, since a corrupt store could have a problem in every row.
const maxProblems = 20

// Report is the result of [Verify].
type Report struct {
	Meta    Meta   // stored metadata, including the digest that the node maintained
	Life    uint64 // Meta.Life, or a later one started by a log record
	Digest  Digest // digest of the state obtained by replaying the event log
	Stored  Digest // digest recomputed from the rows on disk
	ChainOK bool   // the hash chain is intact from the first record to the last
	// ArchiveErr, if not nil, is the reason why archived records could not be read. The state was then
	// not compared with a replay of the log.
	ArchiveErr error
	Problems   []string
	// Findings has the facts of each of Problems, for Meridian's own commands.
	Findings []diagnosis.Problem
}

// Checkpoint writes a consistent copy of the open store to dir, which must not exist. Use it to run
// [Verify] on a live node. dir must be on the same disk, but outside the store's directory. A failure to write
// there does not stop the store.
func (s *pebbleStore) Checkpoint(dir string) error {
	g := s.acquire()
	defer g.unref()
	if err := s.checkRoom(g); err != nil {
		return fmt.Errorf("checkpoint state: %w", err)
	}
	to := stateDir{s.cfg.FS, dir}
	if err := to.prepare(); err != nil {
		return fmt.Errorf("checkpoint state: %w", err)
	}
	if err := g.db.Checkpoint(to.path(g.name), pebble.WithFlushedWAL()); err != nil {
		return fmt.Errorf("checkpoint state: %w", err)
	}
	if err := to.setCurrent(g.name); err != nil {
		return fmt.Errorf("checkpoint state: %w", err)
	}
	return nil
}

// checkRoom returns an error if a checkpoint would take disk space that the store needs for its next flush. A
// checkpoint links the tables, but copies the write-ahead log.
func (s *pebbleStore) checkRoom(g *generation) error {
	usage, err := s.cfg.FS.GetDiskUsage(s.dir.root)
	if err != nil {
		return nil // the file system does not report its size
	}
	copied := g.db.Metrics().WAL.PhysicalSize
	flush := 2 * s.cfg.MemTableBytes // a table and a new write-ahead log
	if needed := copied + flush; usage.AvailBytes < needed {
		return fmt.Errorf("%w: %d KiB are free, and %d KiB are needed",
			syscall.ENOSPC, usage.AvailBytes>>10, needed>>10)
	}
	return nil
}

// ChainWitness is a hash chain value that the Region reported earlier and another process
// remembered. [Verify] uses it to detect a rewritten history.
type ChainWitness struct {
	Life, Seq uint64
	Chain     [32]byte // hash chain value after record Seq
}

// A recordObserver is a [Domain] that is shown the records that [Verify] reads, in order. If the archive proves
// unreadable, the sequence continues with the oldest retained record.
type recordObserver interface {
	ObserveRecord(Stored)
}

// Verify checks a stopped node's store, or a checkpoint, without modifying it. It replays the event
// log, compares the result with the stored rows, and checks the hash chain against the witnesses.
// Pass a nil past if there is no archive, and a nil disk for the OS file system.
//
// An error means that the store could not be read. Inconsistencies are listed in the Report.
func Verify(disk vfs.FS, dir string, d Domain, past ArchiveReader, witnesses ...ChainWitness) (r Report, err error) {
	err = withReadOnlyDB(disk, dir, func(db *pebble.DB) (err error) {
		r, err = verify(db, d, past, witnesses)
		return err
	})
	if err != nil {
		return r, fmt.Errorf("verify state: %w", err)
	}
	return r, nil
}

// Read opens a stopped node's store read-only and calls f with its rows.
func Read(dir string, f func(rows.Reader)) error {
	err := withReadOnlyDB(nil, dir, func(db *pebble.DB) error {
		f(reader{db, panicOnRead})
		return nil
	})
	if err != nil {
		return fmt.Errorf("read state: %w", err)
	}
	return nil
}

// ErrDamaged is matched by the error of [Verify] and [Read] when the state's files are corrupt.
var ErrDamaged = errors.New("damaged")

// inconsistentTable matches Pebble's error for a missing or truncated table, which has no type of its own.
var inconsistentTable = regexp.MustCompile(`^L\d: \d+: `)

// withReadOnlyDB opens the store in dir read-only and calls f with its database. A nil disk means
// the OS file system.
func withReadOnlyDB(disk vfs.FS, dir string, f func(*pebble.DB) error) (err error) {
	if disk == nil {
		disk = vfs.Default
	}
	defer func() { // convert the panic of a failed read into an error
		if p := recover(); p != nil {
			failed, ok := p.(readPanic)
			if !ok {
				panic(p)
			}
			err = failed.err
		}
		if fileerr.Inaccessible(err) {
			return
		}
		if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
			err = fmt.Errorf("table %s is %w: %w", disk.PathBase(info.Path), ErrDamaged, oneLine{info.Details})
		} else if pebble.IsCorruptionError(err) {
			err = fmt.Errorf("the database is %w: %w", ErrDamaged, oneLine{err})
		}
	}()

	in := stateDir{disk, dir}
	name, err := in.current()
	if err != nil {
		return err
	}
	if name == "" {
		return errors.New("directory contains no state database")
	}

	db, err := pebble.Open(in.path(name), &pebble.Options{
		FS: disk, ReadOnly: true, Logger: quietLogger{},
		// Ignore corruption events, because the failed read returns the same error. Pebble's
		// default listener would pass a stack trace to Fatalf.
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	})
	if err != nil && !fileerr.Inaccessible(err) && inconsistentTable.MatchString(err.Error()) {
		return fmt.Errorf("the database is %w: %s", ErrDamaged, oneLine{err}.Error())
	}
	if err != nil {
		return err
	}
	defer db.Close() // read-only, so the error is irrelevant
	return f(db)
}

// readPanic is the panic value for a failed read in an offline operation such as Verify, which
// recovers it.
type readPanic struct{ err error }

func panicOnRead(op string, err error) { panic(readPanic{fmt.Errorf("%s: %w", op, err)}) }

type quietLogger struct{}

func (quietLogger) Infof(string, ...any)  {}
func (quietLogger) Errorf(string, ...any) {}
func (quietLogger) Fatalf(format string, args ...any) {
	panic(readPanic{fmt.Errorf(format, args...)})
}

// verify replays the event log of db into an empty in-memory database and compares the result with
// the stored state. Inconsistencies go into the Report; an error means that it could not check.
//
// It also checks the indexes, that exactly the key material in use is stored, and that the hash chain
// matches witnesses, which are chain values that the Region reported earlier. d defines how a log record
// changes the state, and past reads archived records.
func verify(db *pebble.DB, d Domain, past ArchiveReader, witnesses []ChainWitness) (Report, error) {
	stored := reader{db, panicOnRead}
	raw, ok := stored.Get(metaKey())
	if !ok {
		return Report{}, errors.New("metadata row is missing")
	}
	m, err := decodeMeta(raw)
	if err != nil {
		return Report{}, err
	}

	empty, err := pebble.Open("replay", &pebble.Options{
		FS: vfs.NewMem(), DisableWAL: true, MemTableSize: 16 << 20, Logger: quietLogger{},
		FormatMajorVersion: pebble.FormatTableFormatV6,
	})
	if err != nil {
		return Report{}, err
	}
	defer empty.Close() // in memory, so the error is irrelevant
	v := verifier{
		Report:    Report{Meta: m},
		domain:    d,
		archive:   past,
		stored:    stored,
		replayed:  reader{empty, panicOnRead},
		head:      newQueueHead(d), // a cache that speeds up the replay's scans
		witnessed: map[uint64][32]byte{},
	}

	// The metadata has the life that the store began with, and a later log record may have raised it.
	v.Life = m.Life
	if l, ok := d.(LifeReporter); ok {
		v.Life = max(v.Life, l.Life(stored))
	}
	for _, witness := range witnesses { // another life has a different history
		if witness.Life == v.Life {
			v.witnessed[witness.Seq] = witness.Chain
		}
	}

	if complete := v.replay(empty); complete {
		v.compare()
	}
	v.secrets()
	if c, ok := d.(IndexChecker); ok {
		for _, p := range c.CheckIndexes(stored) {
			v.add(diagnosis.Problem{Text: p, Keys: keysInPath(p)})
		}
	}
	return v.Report, nil
}

type verifier struct {
	Report
	domain           Domain
	archive          ArchiveReader
	stored, replayed reader
	witnessed        map[uint64][32]byte // witnessed hash chain values by sequence number
	head             *queueHead          // cached queue head; without it, each replayed record rescans all tombstones
}

func (v *verifier) add(p diagnosis.Problem) {
	if len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, p.String())
		v.Findings = append(v.Findings, p)
	}
}

func (v *verifier) problem(format string, args ...any) {
	v.add(diagnosis.Problem{Text: fmt.Sprintf(format, args...)})
}

// problemAt reports a problem with log record seq.
func (v *verifier) problemAt(seq uint64, format string, args ...any) {
	v.add(diagnosis.Problem{Text: fmt.Sprintf(format, args...), Record: seq})
}

func (v *verifier) rowProblem(row []byte, what string) {
	v.add(diagnosis.Problem{Text: fmt.Sprintf("row %q %s", row, what), Row: string(row), Keys: keysInPath(string(row))})
}

// keysInPath returns the elements of a slash-separated path, such as a row key, that are IDs of KMS keys.
func keysInPath(path string) (ids []string) {
	for element := range strings.SplitSeq(path, "/") {
		if arn.ValidKeyID(element) {
			ids = append(ids, element)
		}
	}
	return ids
}

// replay verifies the hash chain while applying every record to an empty database. It returns false
// if it had to stop early, in which case the rows cannot be compared.
func (v *verifier) replay(into *pebble.DB) bool {
	v.ChainOK = true
	last, state := Stored{Chain: v.Meta.start().Chain}, Meta{}
	for e, err := range v.stored.history(v.Meta, v.archive, 1) {
		if err != nil {
			v.ArchiveErr = err
			if !errors.Is(err, fs.ErrNotExist) {
				v.problem("archive: %v", err)
			}
			return v.checkChainOnly()
		}
		// Report only the first record whose digest differs.
		matched := state.Digest == last.Digest
		if !v.checkLink(last, e) || !v.evolve(into, &state, e) {
			return false
		}
		if matched && state.Digest != e.Digest {
			v.problemAt(e.Seq, "replaying record %d produces digest %s, but the node stored %s",
				e.Seq, state.Digest, e.Digest)
		}
		last = e
	}
	v.checkHead(last)
	v.Digest = state.Digest
	return true
}

// checkChainOnly verifies the hash chain of the retained records, for use when the archive is
// unreadable.
func (v *verifier) checkChainOnly() bool {
	last := v.Meta.start()
	for e := range v.stored.Events(last.Seq + 1) {
		if !v.checkLink(last, e) {
			return false
		}
		last = e
	}
	v.checkHead(last)
	return true
}

// checkLink verifies that s continues the hash chain from the preceding record and matches any hash
// that another process saved for it. It returns false if there is a gap in the sequence numbers.
func (v *verifier) checkLink(last, s Stored) bool {
	if s.Seq != last.Seq+1 {
		v.ChainOK = false
		v.problemAt(s.Seq, "record %d follows record %d", s.Seq, last.Seq)
		return false
	}
	if o, ok := v.domain.(recordObserver); ok {
		o.ObserveRecord(s)
	}

	archived := s.Seq <= v.Meta.Archived.Seq // the archive reader has already verified its hash chain
	if v.ChainOK && !archived && ChainNext(last.Chain, s.Record) != s.Chain {
		v.ChainOK = false
		v.problemAt(s.Seq, "the hash chain breaks at record %d", s.Seq)
	}
	if witnessed, known := v.witnessed[s.Seq]; known && s.Chain != witnessed {
		v.ChainOK = false
		const format = "history up to record %d differs from the hash previously reported to other Regions"
		v.problemAt(s.Seq, format, s.Seq)
		clear(v.witnessed) // every later witness would differ too
	}
	return true
}

// checkHead verifies that the last log record matches the store's metadata.
func (v *verifier) checkHead(last Stored) {
	if last.Seq != v.Meta.Seq {
		v.problemAt(last.Seq, "the event log ends at record %d, but the state is at record %d", last.Seq, v.Meta.Seq)
	}
	if v.ChainOK && last.Chain != v.Meta.Chain {
		v.ChainOK = false
		v.problem("hash chain head does not match the metadata")
	}
}

func (v *verifier) evolve(into *pebble.DB, state *Meta, s Stored) bool {
	record, err := v.domain.Decode(s.Record)
	if err != nil {
		v.problemAt(s.Seq, "record %d: %v", s.Seq, err)
		return false
	}
	b := newBatch(into, liveReader{reader: reader{into, panicOnRead}, head: v.head}, *state)
	defer b.w.b.Close() // in memory, so the error is irrelevant
	b.meta.Index, b.meta.Term = s.Index, s.Term
	if err := b.applyEvents(v.domain, s.Record, record); err != nil {
		v.problemAt(s.Seq, "record %d: %v", s.Seq, err)
		return false
	}
	if err := b.write(); err != nil {
		panicOnRead("replay", err)
	}
	*state = b.meta
	return true
}

// compare reports differences between the rows on disk and the replayed rows.
func (v *verifier) compare() {
	v.Stored = v.stored.digest()
	if v.Stored != v.Meta.Digest {
		v.problem("rows have digest %s, but the metadata has %s", v.Stored, v.Meta.Digest)
	}
	if v.ArchiveErr != nil {
		v.Digest = v.Stored
		return
	}
	if v.Digest != v.Stored {
		v.problem("replaying the event log produces digest %s, but the rows have %s", v.Digest, v.Stored)
	}
	for _, prefix := range []byte{obligations, dueRows, poison} {
		v.diffPrefix([]byte{prefix, '/'})
	}
	if v.Digest != v.Stored { // identify the rows that differ
		for _, prefix := range []byte(digested) {
			v.diffPrefix([]byte{prefix, '/'})
		}
	}
}

// diffPrefix reports the rows under prefix that are missing, extra or different on disk compared
// with the replay.
func (v *verifier) diffPrefix(prefix []byte) {
	next, stop := iter.Pull2(v.replayed.Scan(prefix, nil))
	defer stop()
	want, value, more := next()
	for key, got := range v.stored.Scan(prefix, nil) {
		for more && bytes.Compare(want, key) < 0 {
			v.rowProblem(want, "is missing")
			want, value, more = next()
		}
		switch {
		case !more || !bytes.Equal(want, key):
			v.rowProblem(key, "was not produced by the event log")
			continue
		case !bytes.Equal(value, got):
			v.rowProblem(key, "differs from the event log replay")
		}
		want, value, more = next()
	}
	for ; more; want, value, more = next() {
		v.rowProblem(want, "is missing")
	}
}

// secrets checks that the stored key material rows (prefix m/) are exactly those that the state
// refers to. Checking their contents requires the key ring: see region.CheckRing.
func (v *verifier) secrets() {
	wanted := map[[32]byte]bool{}
	for id := range v.domain.Materials(v.stored) {
		wanted[id] = true
	}
	for key := range v.stored.Scan([]byte{secrets, '/'}, nil) {
		id := [32]byte{}
		if copy(id[:], key[2:]) != 32 || len(key) != 34 || !wanted[id] {
			v.problem("key material %x is not used by any key", key[2:])
			continue
		}
		delete(wanted, id)
	}
	for id := range wanted {
		v.add(diagnosis.Problem{Text: fmt.Sprintf("key material %x is missing", id), MissingMaterial: &id})
	}
}
