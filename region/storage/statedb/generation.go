package statedb

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/meridian-kms/meridian/keyengine/format"
)

// generation is one reference-counted Pebble database. Restoring a snapshot creates a new
// generation, and the old one is deleted after its last reader finishes.
type generation struct {
	name   string
	db     *pebble.DB
	head   *queueHead // cached head of the domain's queue
	filter keyFilter
	// chainVerified is the sequence number up to which the hash chain has been verified, at startup
	// or by a snapshot.
	chainVerified atomic.Uint64
	// nextAudit is the log sequence number at which the next full check is due. The first snapshot
	// at or after it recomputes the state digest from all rows.
	nextAudit atomic.Uint64
	skipAudit atomic.Bool   // set at shutdown to abort a digest audit in progress
	refs      atomic.Int64  // one per reader, plus one while this is the current generation
	idle      chan struct{} // closed when refs drops to 0
}

func (g *generation) meta() (Meta, error) {
	v, closer, err := g.db.Get(metaKey())
	if err != nil {
		return Meta{}, fmt.Errorf("read metadata row: %w", err)
	}
	defer closer.Close()
	return decodeMeta(v)
}

func (g *generation) liveReader(fail func(string, error)) liveReader {
	return liveReader{reader{g.db, fail}, &g.filter, g.head}
}

// tryRef takes a reference to g. It returns false if g has already been released.
func (g *generation) tryRef() bool {
	for {
		n := g.refs.Load()
		if n == 0 {
			return false
		}
		if g.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (g *generation) unref() {
	if g.refs.Add(-1) == 0 {
		close(g.idle)
	}
}

func (g *generation) close() error {
	g.filter.close()
	return g.db.Close()
}

// acquire returns the current database with a reference held. The caller must call unref.
func (s *pebbleStore) acquire() *generation {
	for {
		g := s.current.Load()
		if g.tryRef() {
			return g
		}
		if g == s.current.Load() {
			panic("keystore: used after Close")
		}
	}
}

// openGeneration opens the named Pebble database if exists is true, and creates it otherwise.
func (s *pebbleStore) openGeneration(name string, exists bool) (*generation, error) {
	o := s.options()
	o.ErrorIfNotExists, o.ErrorIfExists = exists, !exists
	return s.openWith(name, o)
}

func (s *pebbleStore) openWith(name string, o *pebble.Options) (*generation, error) {
	db, err := pebble.Open(s.dir.path(name), o)
	// Pebble has no sentinel for this error.
	if err != nil && strings.Contains(err.Error(), "unknown format major version") {
		err = fmt.Errorf("%w: this program reads up to version %d: %w", err, pebble.FormatNewest, format.ErrNewer)
	}
	if err != nil {
		return nil, fmt.Errorf("open database %s: %w", name, err)
	}
	g := &generation{name: name, db: db, head: newQueueHead(s.cfg.Domain), idle: make(chan struct{})}
	g.refs.Store(1)
	return g, nil
}

// options returns the Pebble options for the state database. Corruption and background errors are
// fatal.
func (s *pebbleStore) options() *pebble.Options {
	o := &pebble.Options{
		FS:                 s.cfg.FS,
		Cache:              s.cache,
		MemTableSize:       s.cfg.MemTableBytes,
		FormatMajorVersion: pebble.FormatTableFormatV6, // never lower this; raise it only together with Format
		Logger:             pebbleLogger{s},
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) {
				if !errors.Is(err, pebble.ErrCancelledCompaction) {
					s.fatal(fmt.Errorf("state database background error: %w", err))
				}
			},
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				s.fatal(fmt.Errorf("state is damaged: %s: %w", info.Path, info.Details))
			},
		},
	}
	// Larger blocks and a higher L0 threshold reduce compaction work, which grows with the number
	// of keys. In exchange, reads check a few more Bloom filters.
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // bits per key
		o.Levels[i].BlockSize = 8 << 10
	}
	o.L0CompactionThreshold = 24
	o.L0StopWritesThreshold = 48
	// The default scheduler wakes ten times per second in case the compaction concurrency has been raised.
	// With a constant limit, it suffices to start a waiting compaction when the previous one ends. That is
	// the only difference of this constructor, despite its name.
	o.CompactionConcurrencyRange = func() (lower, upper int) { return 1, 1 }
	o.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	// Give the append-only event log, about half of all data, its own SSTables so that compactions
	// never rewrite it.
	eventLog := pebble.KeyRange{Start: eventKey(0), End: prefixEnd([]byte("e/"))}
	o.Experimental.SpanPolicyFunc = pebble.MakeStaticSpanPolicyFunc(bytes.Compare, eventLog, pebble.SpanPolicy{})
	return o
}

// pebbleLogger forwards Pebble's errors to the store's logger and its fatal errors to Config.Fatal.
type pebbleLogger struct{ s *pebbleStore }

func (pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.s.cfg.Logger.Error(fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Fatalf(format string, args ...any) {
	l.s.fail("state", fmt.Errorf(format, args...))
}
