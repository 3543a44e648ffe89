package statedb

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Config holds the parameters of [Open].
type Config struct {
	Dir       string // the node's state/ directory
	FS        vfs.FS // nil uses the OS file system
	ClusterID string
	Region    string
	Life      uint64 // for a new store; default 1
	Domain    Domain

	// Precheck, if set, can fail Open before anything is written. It receives a state machine with the inspected
	// state that only tracks its position, for a comparison with the Raft log.
	Precheck func(eventlog.StateMachine) error
	// Salvage opens the newest intact database in Dir, or else an empty one, instead of failing on damage. Open
	// may delete the others, so use it on a copy.
	Salvage bool

	// OnApply, if set, is called for each batch after its rows become readable and before Applied
	// advances. Calls are serialized, in log order, and must not block.
	OnApply func(Change)
	// BeforeImages adds the rows' previous values to each Change.
	BeforeImages bool
	// Fatal is called on a disk error or on a record that this build cannot apply. It must exit the
	// process, and may be called from any goroutine.
	Fatal  func(error)
	Logger *slog.Logger // nil discards log output

	MemTableBytes uint64 // default 4 MiB
	CacheBytes    int64  // block cache size, including memtables; default 24 MiB
}

// Change describes one committed batch. An entry without a record produces a Change with no keys.
type Change struct {
	Seq    uint64   // sequence number of the last applied record
	At     int64    // Region time of that record, in Unix milliseconds
	Keys   [][]byte // keys put or deleted, excluding the prefixes e/, m/ and x/
	Erased []uint64 // key ring leaves of the key material that was deleted
	All    bool     // a snapshot restore replaced all rows; Keys is empty

	Meta   *Meta            // the store's new position
	Record *eventlog.Record // the record that was applied, if any
	// Before holds the previous value of each of Keys, or nil for a row that did not exist. It is set only
	// with Config.BeforeImages.
	Before [][]byte
}

// Store holds a Region's state on this node. It is safe for concurrent use, except that the
// eventlog.StateMachine methods follow that interface's rules.
//
// Store and [View] are interfaces only to hide Pebble: the compiler builds Pebble's generic types again in every
// package that can reach one through a field. The methods are documented where they are implemented.
type Store interface {
	eventlog.StateMachine
	rows.Reader

	View() View
	Meta() Meta
	StateHash() eventlog.StateHash
	Seq() uint64
	Stats() Stats

	CreatedAt() int64
	Event(seq uint64) (Stored, bool)
	Events(from uint64) iter.Seq[Stored]
	History(past ArchiveReader, from uint64) iter.Seq2[Stored, error]

	WaitApplied(ctx context.Context, seq uint64) error
	WaitIndex(ctx context.Context, index uint64) error

	Checkpoint(dir string) error
	SkipAudit()
	Close() error
}

type pebbleStore struct {
	cfg       Config
	dir       stateDir
	fs        *failStopFS // the same value as cfg.FS
	cache     *pebble.Cache
	current   atomic.Pointer[generation]
	meta      atomic.Pointer[Meta]
	writing   atomic.Uint64 // sequence number of the last record that is committed or being committed
	applied   wake.Signal
	counters  counters
	closeOnce sync.Once // makes Close idempotent
	fatalOnce sync.Once // ensures that Config.Fatal is called at most once

	retiring sync.WaitGroup // goroutines that delete databases replaced by a restore
}

// Open opens the store in cfg.Dir, creating it if necessary. It rejects data that is damaged, has a newer
// format or belongs to another cluster or Region, and then leaves every file as it was.
func Open(cfg Config) (Store, error) {
	s, err := newStore(cfg)
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	name, _, err := inspect(cfg)
	if err == nil {
		err = s.load(name)
	}
	if err != nil {
		s.cache.Unref()
		return nil, fmt.Errorf("open state: %w", oneLine{err})
	}
	s.fs.armed.Store(true)
	return s, nil
}

// newStore validates cfg, fills in its defaults and returns a Store with no database open yet. It
// wraps the file system so that I/O errors are fatal once the Store is open.
func newStore(cfg Config) (*pebbleStore, error) {
	switch {
	case cfg.Dir == "" || cfg.ClusterID == "" || cfg.Region == "":
		return nil, errors.New("invalid config: Dir, ClusterID and Region are required")
	case cfg.Domain == nil || cfg.Fatal == nil:
		return nil, errors.New("invalid config: Domain and Fatal are required")
	}
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Life = max(cfg.Life, 1)
	if cfg.MemTableBytes == 0 {
		cfg.MemTableBytes = 4 << 20
	}
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = 24 << 20 // a smaller cache makes lookups of missing rows reload index and filter blocks
	}
	s := &pebbleStore{cache: pebble.NewCache(cfg.CacheBytes)}
	fatal := func(err error) error { return s.fatal(fmt.Errorf("state disk I/O: %w", err)) }
	s.fs = &failStopFS{FS: cfg.FS, root: cfg.FS.PathJoin(cfg.Dir), fatal: fatal}
	cfg.FS = s.fs
	s.cfg, s.dir = cfg, stateDir{cfg.FS, cfg.Dir}
	return s, nil
}

// load opens the named database, which has passed inspection, or creates one if name is empty.
func (s *pebbleStore) load(name string) error {
	if err := s.dir.prepare(); err != nil {
		return err
	}
	if name == "" {
		return s.create()
	}
	if current, _ := s.dir.current(); current != name { // CURRENT is lost; see findIntact
		if err := s.dir.setCurrent(name); err != nil {
			return err
		}
	}
	const exists = true
	g, err := s.openGeneration(name, exists) // a generation is one database; a restore starts a new one
	if err != nil {
		return err
	}
	m, err := g.meta()
	if err != nil {
		return errors.Join(err, g.db.Close())
	}
	g.chainVerified.Store(m.Seq) // later checks of the event log's hash chain start here
	// For a large state, schedule the first full recomputation of the state digest at a random log
	// position. This staggers the work across nodes, and frequent restarts cannot postpone it
	// forever.
	const largeState = 1 << 16 // rows
	if rows := estimateRows(g.db); rows > largeState {
		auditInterval := uint64(rows / auditRowsPerRecord) // in log records
		g.nextAudit.Store(m.Seq + rand.Uint64N(auditInterval))
	}
	g.filter.maintain(g.db) // builds the Bloom filter of row keys
	s.current.Store(g)
	s.meta.Store(&m)
	if err := s.dir.removeAllExcept(name); err != nil { // left over from an interrupted restore
		s.cfg.Logger.Warn("could not delete an obsolete state database", "err", err)
	}
	return nil
}

// initialMeta returns the metadata of an empty store.
func (s *pebbleStore) initialMeta() Meta {
	m := Meta{ClusterID: s.cfg.ClusterID, Region: s.cfg.Region, Life: s.cfg.Life}
	m.Chain = chainStart(m.ClusterID, m.Region, m.Life)
	return m
}

func (s *pebbleStore) create() error {
	name, err := s.dir.next()
	if err != nil {
		return err
	}
	g, err := s.openGeneration(name, false)
	if err != nil {
		return err
	}
	m := s.initialMeta()
	if err := g.db.Set(metaKey(), m.encode(), pebble.Sync); err != nil {
		return errors.Join(err, g.db.Close())
	}
	if err := s.dir.setCurrent(name); err != nil {
		return errors.Join(err, g.db.Close())
	}
	g.filter.maintain(g.db)
	s.current.Store(g)
	s.meta.Store(&m)
	return nil
}

// SkipAudit makes a snapshot in progress skip its slow recomputation of the state digest. Call it
// before shutdown, which waits for that snapshot.
func (s *pebbleStore) SkipAudit() { s.current.Load().skipAudit.Store(true) }

// Close waits for all views and snapshots to be released and then closes the database. The store
// must not be used once Close has been called.
func (s *pebbleStore) Close() error {
	var err error
	s.closeOnce.Do(func() {
		g := s.current.Load()
		g.unref()
		<-g.idle
		err = g.close()
		s.retiring.Wait()
		s.cache.Unref()
	})
	if err != nil {
		return fmt.Errorf("close state: %w", err)
	}
	return nil
}

// Meta returns the store's identity and applied position.
func (s *pebbleStore) Meta() Meta { return *s.meta.Load() }

// Seq returns an upper bound on the sequence number of any record whose rows were readable at the
// time of the call. It may include the batch that is being committed, which is applied shortly.
func (s *pebbleStore) Seq() uint64 { return max(s.writing.Load(), s.meta.Load().Seq) }

// StateHash returns the digest of the latest state, which a leader embeds in log records so that
// followers can detect divergence.
func (s *pebbleStore) StateHash() eventlog.StateHash {
	m := s.Meta()
	return eventlog.StateHash{Seq: m.Seq, Digest: m.Digest}
}

// Applied returns the position of the last applied log entry. It implements eventlog.StateMachine.
func (s *pebbleStore) Applied() eventlog.Position { return s.meta.Load().Position() }

// fail reports err to Config.Fatal. It never returns: if Fatal returns, fail panics.
func (s *pebbleStore) fail(op string, err error) {
	panic(s.fatal(fmt.Errorf("%s: %w", op, err)))
}

func (s *pebbleStore) fatal(err error) error {
	s.fatalOnce.Do(func() { s.cfg.Fatal(oneLine{err}) })
	return err
}

// oneLine formats an error on a single line. Pebble otherwise lists each missing file on its own
// line.
type oneLine struct{ error }

// Error implements error.
func (l oneLine) Error() string { return strings.ReplaceAll(l.error.Error(), "\n", "; ") }

// Unwrap returns the original error.
func (l oneLine) Unwrap() error { return l.error }
