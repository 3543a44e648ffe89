package statedb

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// keyFilter is an in-memory Bloom filter over all row keys except the event log's. Creating a KMS
// key looks up several missing rows on every node, and Pebble would search each of its levels for
// them.
//
// Deleted rows and hash collisions cause false positives, which fall through to Pebble, as do all
// lookups until the filter has been built.
type keyFilter struct {
	known    atomic.Pointer[keySet] // covers every readable row; nil until the first build finishes
	next     atomic.Pointer[keySet] // filter being built in the background; replaces known when complete
	building sync.WaitGroup
	closing  atomic.Bool
}

// definitelyAbsent reports whether the filter proves that no row has this key.
func (f *keyFilter) definitelyAbsent(key []byte) bool {
	known := f.known.Load()
	return known != nil && key[0] != events && !known.has(key)
}

// willPut adds key to the filter. It must be called before the row becomes readable.
func (f *keyFilter) willPut(key []byte) {
	if key[0] == events {
		return
	}
	// Load next before known, so that a concurrent promotion cannot lose the key.
	if next := f.next.Load(); next != nil {
		next.add(key)
	}
	if known := f.known.Load(); known != nil && !known.has(key) {
		known.add(key)
	}
}

// maintain ensures that the Bloom filter exists and has spare capacity. A full filter grows by
// adding a larger layer. If there is no filter, or most of its keys appear to be deleted, a
// background scan rebuilds it while new writes go to both filters. No batch may be in progress
// during the call.
func (f *keyFilter) maintain(db *pebble.DB) {
	known := f.known.Load()
	if f.next.Load() != nil {
		return // a rebuild is running, or has failed
	}
	if known != nil && (!known.full() || known.capacity() >= maxFilterKeys) {
		return
	}
	rows := estimateRows(db)
	if known != nil && rows > known.capacity()/2 {
		f.known.Store(known.grow())
		return
	}
	s := newKeySet(min(max(minFilterKeys, rows), maxFilterKeys))
	f.next.Store(s)
	it, err := db.NewIter(nil)
	if err != nil {
		return // next stays set, which disables further rebuilds
	}
	f.building.Go(func() { f.rebuild(s, it) })
}

// rebuild adds the key of every row outside the event log to s, closes it, and makes s the current
// filter.
func (f *keyFilter) rebuild(s *keySet, it *pebble.Iterator) {
	m := scanPacer{pause: scanPause}
	for ok := it.First(); ok && !f.closing.Load(); ok = it.Next() {
		if it.Key()[0] == events {
			ok = it.SeekGE([]byte{events + 1})
			if !ok {
				break
			}
		}
		s.add(it.Key())
		m.row()
	}
	// On error, leave f.next set, which prevents further attempts to rebuild the filter. Reads
	// that need the unreadable rows will report the error.
	err := it.Close()
	if err == nil && !f.closing.Load() {
		f.known.Store(s)
		f.next.Store(nil)
	}
}

// estimateRows estimates the number of rows outside the event log. It errs high, because an
// undersized Bloom filter would need a second scan at every startup.
func estimateRows(db *pebble.DB) (n int) {
	beforeLog := [2][]byte{{0}, {events}}
	afterLog := [2][]byte{{events + 1}, {0xff}}
	for _, part := range [][2][]byte{beforeLog, afterLog} {
		// On error, the filter starts too small and grows later.
		if size, err := db.EstimateDiskUsage(part[0], part[1]); err == nil {
			n += int(size) / minRowBytes
		}
	}
	return n
}

// minRowBytes is a low estimate of the compressed size of a row on disk.
const minRowBytes = 64

// close stops the background scan. It must be called before the database is closed.
func (f *keyFilter) close() {
	f.closing.Store(true)
	f.building.Wait()
}

// Capacity limits of the Bloom filter, in keys.
const (
	minFilterKeys = 1 << 16
	maxFilterKeys = 1 << 24 // beyond this the filter stops growing and false positives increase
)

// keySet is a scalable Bloom filter with 8 bits per key. The false positive rate is at most about
// 2.5% per layer until the layer is full.
type keySet struct {
	seed  maphash.Seed
	bits  []atomic.Uint64
	keys  atomic.Int64 // number of additions that set a new bit
	older *keySet      // previous, full layer, which lookups also consult
	short *shortKeys   // exact set for short keys, which bypass the Bloom filter
}

// shortKeys is an exact set of the short row keys, such as those of counters. They are kept out of
// the Bloom filter because every command reads them, so a single false positive would cost a Pebble
// lookup per command.
type shortKeys struct {
	mu   sync.RWMutex
	keys map[string]struct{}
}

// maxShortKey is the length of the counter key "c/keys/" plus a 12-digit account ID.
const maxShortKey = 19

func (s *shortKeys) add(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys[string(key)] = struct{}{}
}

func (s *shortKeys) has(key []byte) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, ok := s.keys[string(key)]
	return ok
}

func newKeySet(capacity int) *keySet {
	return &keySet{
		seed:  maphash.MakeSeed(),
		bits:  make([]atomic.Uint64, (capacity+7)/8),
		short: &shortKeys{keys: map[string]struct{}{}},
	}
}

// grow returns a filter that adds an empty layer, four times as large, on top of s.
func (s *keySet) grow() *keySet {
	n := newKeySet(4 * s.capacity())
	n.older, n.short = s, s.short
	return n
}

func (s *keySet) capacity() int { return 8 * len(s.bits) }

func (s *keySet) full() bool { return int(s.keys.Load()) >= s.capacity() }

// probes is the number of Bloom filter bits set per key.
const probes = 4

func (s *keySet) add(key []byte) {
	if len(key) <= maxShortKey {
		s.short.add(key)
		return
	}
	fresh := false
	h := maphash.Bytes(s.seed, key)
	for i, step := 0, h>>32|1; i < probes; i, h = i+1, h+step {
		if word, bit := s.at(h); word.Load()&bit == 0 {
			word.Or(bit)
			fresh = true
		}
	}
	if fresh {
		s.keys.Add(1)
	}
}

// has reports whether key may be in the set. False positives are possible.
func (s *keySet) has(key []byte) bool {
	if len(key) <= maxShortKey {
		return s.short.has(key)
	}
	h := maphash.Bytes(s.seed, key)
	for i, step := 0, h>>32|1; i < probes; i, h = i+1, h+step {
		if word, bit := s.at(h); word.Load()&bit == 0 {
			return s.older != nil && s.older.has(key)
		}
	}
	return true
}

func (s *keySet) at(h uint64) (word *atomic.Uint64, bit uint64) {
	n := h % uint64(64*len(s.bits))
	return &s.bits[n/64], 1 << (n % 64)
}
