package statedb

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// Opening a Pebble database for writing destroys the evidence of damage. Pebble takes a bad record for the end of
// MANIFEST, and then deletes the write-ahead log and every table that the rest does not list. The next start would
// find a tidy database that lacks rows, and the key ring would shred the keys of those rows.
//
// Open therefore inspects the database read-only first, and writes nothing unless it passes.

// DryRun makes the checks of [Open], including Config.Precheck, and changes no file. It ignores Config.Fatal.
//
// It returns the position that the state has after Precheck, even if that fails. Its Life is the latest
// that the stored state records.
func DryRun(cfg Config) (Meta, error) {
	_, m, err := inspect(cfg)
	if err != nil {
		return m, fmt.Errorf("inspect state: %w", oneLine{err})
	}
	return m, nil
}

// inspect implements DryRun. It also returns the name of the database that passed, or "" if there is none.
func inspect(cfg Config) (name string, m Meta, err error) {
	cfg.Fatal = func(error) {} // a failed read also returns its error, or panics with it
	s, err := newStore(cfg)
	if err != nil {
		return "", m, err
	}
	defer s.cache.Unref()
	s.cfg.FS = locklessFS{s.cfg.FS}
	s.meta.Store(new(s.initialMeta()))
	g, err := s.findIntact()
	if err != nil {
		return "", m, err
	}
	if g != nil {
		defer g.db.Close() // read-only, so the error is irrelevant
		name = g.name
		s.current.Store(g)
	}
	defer recoverRead(&err)
	if cfg.Precheck != nil {
		err = cfg.Precheck(&dryRun{pebbleStore: s})
	}
	m = s.Meta()
	if reporter, ok := cfg.Domain.(LifeReporter); ok && g != nil {
		m.Life = max(m.Life, reporter.Life(reader{g.db, s.fail}))
	}
	return name, m, err
}

// findIntact opens the database that CURRENT names. Without that file, it opens the newest intact database, and
// returns nil if there is none. An unfinished database is never intact, because its metadata row is written last.
func (s *pebbleStore) findIntact() (*generation, error) {
	if !s.cfg.Salvage {
		name, err := s.dir.current()
		if err != nil {
			return nil, err
		}
		if name != "" {
			return s.openIntact(name)
		}
	}
	names, err := s.dir.generations()
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Backward(names) {
		g, err := s.openIntact(name)
		if err == nil || fileerr.Inaccessible(err) || errors.Is(err, format.ErrNewer) {
			return g, err
		}
	}
	return nil, nil
}

// openIntact opens a database read-only. If that passes inspection, its metadata becomes the store's.
func (s *pebbleStore) openIntact(name string) (g *generation, err error) {
	defer recoverRead(&err)
	o := s.options()
	o.ReadOnly = true
	g, err = s.openWith(name, o)
	if err != nil {
		return nil, err
	}
	m, err := s.validate(g)
	if err != nil {
		return nil, errors.Join(err, g.db.Close())
	}
	s.meta.Store(&m)
	return g, nil
}

// validate checks that g's tables are intact, that it belongs to this Region, that this build can read it, and
// that it lacks no writes before its last one. It returns g's metadata.
func (s *pebbleStore) validate(g *generation) (m Meta, err error) {
	defer recoverRead(&err)
	if err := s.checkTables(g); err != nil {
		return m, err
	}
	m, err = g.meta()
	if err != nil {
		return m, err
	}
	if err := m.checkOwner(s.cfg.ClusterID, s.cfg.Region); err != nil {
		return m, err
	}
	level := levelOf(s.cfg.Domain, reader{g.db, s.fail})
	if err := checkLevel(s.cfg.Domain, level); err != nil {
		return m, err
	}
	return m, g.checkContinuity(m)
}

// recoverRead turns the panic of a failed read into an error. It must be deferred.
func recoverRead(err *error) {
	switch p := recover().(type) {
	case nil:
	case readPanic:
		*err = p.err
	case error:
		*err = p
	default:
		*err = fmt.Errorf("panic: %v", p)
	}
}

// locklessFS skips Pebble's file lock. Taking it would write to the directory, and could make the node's own
// start fail while `meridian status` inspects it.
type locklessFS struct{ vfs.FS }

func (locklessFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// dryRun is a state machine on a read-only Store. It tracks the position that the state would reach, and stores
// nothing. Entries advance only the Raft position, not the sequence number.
type dryRun struct {
	*pebbleStore
	restored bool // the position comes from a snapshot, and no longer describes the database
}

func (d *dryRun) Apply(entries []eventlog.Entry) []eventlog.Result {
	m := d.Meta()
	for _, e := range entries {
		if e.Index > m.Index {
			m.Index, m.Term = e.Index, e.Term
		}
	}
	d.meta.Store(&m)
	return make([]eventlog.Result, len(entries))
}

func (d *dryRun) Restore(r io.Reader) error {
	if d.restored {
		return errors.New("a dry run can restore only one snapshot")
	}
	return d.restore(r, func(in *streamReader) error {
		d.meta.Store(&in.header.Meta)
		d.restored = true
		return nil
	})
}

// Event is like [Store.Event], but finds no record of a snapshot.
func (d *dryRun) Event(seq uint64) (Stored, bool) {
	if d.restored {
		return Stored{}, false
	}
	return d.pebbleStore.Event(seq)
}

func (d *dryRun) Snapshot() (eventlog.Snapshot, error) { return nil, errors.ErrUnsupported }
