package keystore

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"regexp"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/keyengine/rows"
)

// maxProblems bounds a Report; a damaged store could have one for each row.
const maxProblems = 20

// Report is what Verify found.
type Report struct {
	Meta    Meta   // as stored; Meta.Digest is what the node itself believes
	Life    uint64 // that the Region is in: that of Meta, or a later one that a record has begun
	Digest  Digest // of the state that the event log leads to
	Stored  Digest // of the state rows that are on disk
	ChainOK bool   // every record hashes to what was stored with it, from the first to the head
	// Unread is why the state was not compared with what its history leads to: records that have left the event log are not there.
	Unread   error
	Problems []string
}

// OK tells whether nothing was found.
func (r Report) OK() bool { return r.ChainOK && len(r.Problems) == 0 }

// Checkpoint writes a copy of the running store into dir, which must not exist. Verify reads it.
func (s *Store) Checkpoint(dir string) error {
	g := s.acquire()
	defer g.drop()
	to := folder{s.cfg.FS, dir}
	err := to.prepare()
	if err == nil {
		err = g.db.Checkpoint(to.at(g.name), pebble.WithFlushedWAL())
	}
	if err == nil {
		err = to.point(g.name)
	}
	if err != nil {
		return fmt.Errorf("checkpoint state: %w", err)
	}
	return nil
}

// Told is what the Region once said of its history to a process that remembers it.
type Told struct {
	Life, Seq uint64
	Chain     [32]byte // behind the record Seq
}

// Verify opens the state of a node that does not run, or a Checkpoint, without changing it, and
// recomputes everything that can be computed from the event log, and compares it with what others were told. Past has
// what left the log; nil: it is not kept. Disk nil: the operating system's. An error means that it could not be read at
// all; what is wrong in it is in the Report.
func Verify(disk vfs.FS, dir string, d Domain, past Past, told ...Told) (r Report, err error) {
	err = examine(disk, dir, func(db *pebble.DB) (err error) {
		r, err = verify(db, d, past, told)
		return err
	})
	if err != nil {
		return r, fmt.Errorf("verify state: %w", err)
	}
	return r, nil
}

// Read has f read the rows of a node that does not run, and changes nothing.
func Read(dir string, f func(rows.Reader)) error {
	err := examine(nil, dir, func(db *pebble.DB) error {
		f(reader{db, unread})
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

// examine has f read the state in a folder. Disk nil: the operating system's.
func examine(disk vfs.FS, dir string, f func(*pebble.DB) error) (err error) {
	if disk == nil {
		disk = vfs.Default
	}
	defer func() { // reads fail by a panic; here one is no reason to stop a process
		if p := recover(); p != nil {
			failed, ok := p.(unreadable)
			if !ok {
				panic(p)
			}
			err = failed.err
		}
		if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
			err = fmt.Errorf("table %s is %w: %w", disk.PathBase(info.Path), ErrDamaged, oneLine{info.Details})
		} else if pebble.IsCorruptionError(err) {
			err = fmt.Errorf("the database is %w: %w", ErrDamaged, oneLine{err})
		}
	}()
	in := folder{disk, dir}
	name, err := in.current()
	if err == nil && name == "" {
		err = errors.New("no state here")
	}
	if err != nil {
		return err
	}
	db, err := pebble.Open(in.at(name), &pebble.Options{
		FS: disk, ReadOnly: true, Logger: quiet{},
		// The failed read returns the same error. Pebble's default listener would pass a stack trace to Fatalf.
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	})
	if err != nil && inconsistentTable.MatchString(err.Error()) {
		return fmt.Errorf("the database is %w: %s", ErrDamaged, oneLine{err}.Error())
	}
	if err != nil {
		return err
	}
	defer db.Close() // nothing was written
	return f(db)
}

// unreadable is the panic of a failed read under Verify.
type unreadable struct{ err error }

func unread(doing string, err error) { panic(unreadable{fmt.Errorf("%s: %w", doing, err)}) }

type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	panic(unreadable{fmt.Errorf(format, args...)})
}

func verify(db *pebble.DB, d Domain, past Past, told []Told) (Report, error) {
	stored := reader{db, unread}
	raw, ok := stored.Get(metaKey())
	if !ok {
		return Report{}, errors.New("no meta row")
	}
	m, err := decodeMeta(raw)
	if err != nil {
		return Report{}, err
	}
	empty, err := pebble.Open("replay", &pebble.Options{
		FS: vfs.NewMem(), DisableWAL: true, MemTableSize: 16 << 20, Logger: quiet{},
		FormatMajorVersion: pebble.FormatTableFormatV6,
	})
	if err != nil {
		return Report{}, err
	}
	defer empty.Close() // in memory
	v := verifier{Report: Report{Meta: m}, domain: d, past: past, stored: stored, replayed: reader{empty, unread}, front: frontOf(d), told: map[uint64][32]byte{}}
	v.Life = m.Life
	if l, ok := d.(Living); ok {
		v.Life = max(v.Life, l.Life(stored))
	}
	for _, t := range told { // what another life had is gone
		if t.Life == v.Life {
			v.told[t.Seq] = t.Chain
		}
	}
	if v.replay(empty) {
		v.compare()
	}
	v.secrets()
	if c, ok := d.(IndexChecker); ok {
		for _, p := range c.CheckIndexes(stored) {
			v.problem("%s", p)
		}
	}
	return v.Report, nil
}

type verifier struct {
	Report
	domain           Domain
	past             Past
	stored, replayed reader
	told             map[uint64][32]byte // the chain behind records that others know
	front            *front              // of the replayed queue: without it, a replay passes all that was ever taken out, at each record
}

func (v *verifier) problem(format string, args ...any) {
	if len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, fmt.Sprintf(format, args...))
	}
}

// replay walks the chain and evolves each record into the empty database. False: it could not go on
// to the end, so the rows cannot be compared.
func (v *verifier) replay(into *pebble.DB) bool {
	v.ChainOK = true
	last, state := Stored{Chain: v.Meta.start().Chain}, Meta{}
	for e, err := range v.stored.history(v.Meta, v.past, 1) {
		if err != nil {
			if v.Unread = err; !errors.Is(err, fs.ErrNotExist) {
				v.problem("archive: %v", err)
			}
			return v.walk()
		}
		// Of the differing records only the first is reported.
		was := state.Digest == last.Digest
		if !v.follows(last, e) || !v.evolve(into, &state, e) {
			return false
		}
		if was && state.Digest != e.Digest {
			v.problem("record %d leads to digest %s, the node had %s", e.Seq, state.Digest, e.Digest)
		}
		last = e
	}
	v.ends(last)
	v.Digest = state.Digest
	return true
}

// walk looks at the chain alone, from what has left the event log on.
func (v *verifier) walk() bool {
	last := v.Meta.start()
	for e := range v.stored.events(last.Seq + 1) {
		if !v.follows(last, e) {
			return false
		}
		last = e
	}
	v.ends(last)
	return true
}

// follows holds a record against the one before it, and against what others were told. False: there is a hole.
func (v *verifier) follows(last, e Stored) bool {
	if e.Seq != last.Seq+1 {
		v.ChainOK = false
		v.problem("record %d follows record %d", e.Seq, last.Seq)
		return false
	}
	archived := e.Seq <= v.Meta.Archived.Seq // its chain was checked when it was read
	if v.ChainOK && !archived && ChainNext(last.Chain, e.Record) != e.Chain {
		v.ChainOK = false
		v.problem("the chain breaks at record %d", e.Seq)
	}
	if told, known := v.told[e.Seq]; known && e.Chain != told {
		v.ChainOK = false
		v.problem("up to record %d this is another history than the one that other Regions were told", e.Seq)
		clear(v.told) // all that follows differs, too
	}
	return true
}

// ends holds the last record against the position of the state.
func (v *verifier) ends(last Stored) {
	if last.Seq != v.Meta.Seq {
		v.problem("the event log ends at record %d, the state at %d", last.Seq, v.Meta.Seq)
	}
	if v.ChainOK && last.Chain != v.Meta.Chain {
		v.ChainOK = false
		v.problem("head of the chain differs")
	}
}

func (v *verifier) evolve(into *pebble.DB, state *Meta, e Stored) bool {
	record, err := v.domain.Decode(e.Record)
	if err != nil {
		v.problem("record %d: %v", e.Seq, err)
		return false
	}
	b := newBatch(into, newest{reader: reader{into, unread}, front: v.front}, *state)
	defer b.w.b.Close() // in memory
	b.meta.Index, b.meta.Term = e.Index, e.Term
	if err := b.record(v.domain, e.Record, record); err != nil {
		v.problem("record %d: %v", e.Seq, err)
		return false
	}
	if err := b.write(); err != nil {
		unread("replay", err)
	}
	*state = b.meta
	return true
}

// compare holds the rows on disk against the replayed ones.
func (v *verifier) compare() {
	for _, prefix := range []byte(digested) {
		for key, value := range v.stored.Scan([]byte{prefix, '/'}, nil) {
			v.Stored.Add(key, value)
		}
	}
	if v.Stored != v.Meta.Digest {
		v.problem("rows have digest %s, the node kept %s", v.Stored, v.Meta.Digest)
	}
	if v.Unread != nil {
		v.Digest = v.Stored
		return
	}
	if v.Digest != v.Stored {
		v.problem("the event log leads to digest %s, rows have %s", v.Digest, v.Stored)
	}
	for _, prefix := range []byte{duties, dueRows, poison} {
		v.same([]byte{prefix, '/'})
	}
	if v.Digest != v.Stored { // say which
		for _, prefix := range []byte(digested) {
			v.same([]byte{prefix, '/'})
		}
	}
}

// same reports rows under a prefix that are on one side only or differ.
func (v *verifier) same(prefix []byte) {
	next, stop := iter.Pull2(v.replayed.Scan(prefix, nil))
	defer stop()
	want, value, more := next()
	for key, got := range v.stored.Scan(prefix, nil) {
		for more && bytes.Compare(want, key) < 0 {
			v.problem("row %q is missing", want)
			want, value, more = next()
		}
		switch {
		case !more || !bytes.Equal(want, key):
			v.problem("row %q is not from the event log", key)
			continue
		case !bytes.Equal(value, got):
			v.problem("row %q differs from the event log's", key)
		}
		want, value, more = next()
	}
	for ; more; want, value, more = next() {
		v.problem("row %q is missing", want)
	}
}

// secrets compares m/ with the materials that the state requires. Checking their contents takes the
// key ring: see region.CheckRing.
func (v *verifier) secrets() {
	wanted := map[[32]byte]bool{}
	for id := range v.domain.Materials(v.stored) {
		wanted[id] = true
	}
	for key := range v.stored.Scan([]byte{secrets, '/'}, nil) {
		id := [32]byte{}
		if copy(id[:], key[2:]) != 32 || len(key) != 34 || !wanted[id] {
			v.problem("secret %x is demanded by no key", key[2:])
			continue
		}
		delete(wanted, id)
	}
	for id := range wanted {
		v.problem("secret %x is missing", id)
	}
}
