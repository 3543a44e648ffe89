package writelog

import (
	"math"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// lookBack is how many records before the lowest position in a response are searched, unless the log's position
// before the first write is known. They hold the writes that were in flight when that response was sent.
const lookBack = 1024

// An Index holds what identifies the writes that ended between two times of a recording. The zero value is empty. It
// is not safe for concurrent use.
type Index struct {
	Since, Until int64
	Regions      map[string]*Region
}

// Region returns the part of the index for the named Region, which it adds if necessary.
func (ix *Index) Region(name string) *Region {
	if ix.Regions == nil {
		ix.Regions = map[string]*Region{}
	}
	if ix.Regions[name] == nil {
		ix.Regions[name] = &Region{
			wanted:     map[string]bool{},
			firstWrite: math.MaxInt64,
			lowest:     math.MaxUint64,
			startedAt:  math.MaxInt64,
		}
	}
	return ix.Regions[name]
}

// A Region is the part of an [Index] for one Region.
type Region struct {
	wanted       map[string]bool // request IDs and short idempotency keys
	acknowledged []Write
	firstWrite   int64 // when the earliest write began

	lowest    uint64 // the lowest log position in a response
	start     uint64 // the log's position at the time startedAt
	startedAt int64
}

// A Write is a recorded request that may be in the log.
type Write struct {
	RequestIDs   []string // of its attempts
	Idempotency  string   // see [Short]; may be empty
	Start        int64
	Acknowledged bool
}

// Add adds a write.
func (r *Region) Add(w Write) {
	for _, id := range w.RequestIDs {
		r.wanted[id] = true
	}
	if w.Idempotency != "" {
		r.wanted[w.Idempotency] = true
	}
	if w.Acknowledged {
		r.acknowledged = append(r.acknowledged, w)
	}
	r.firstWrite = min(r.firstWrite, w.Start)
}

// HasWrites reports whether a write was added.
func (r *Region) HasWrites() bool { return len(r.wanted) > 0 }

// SawPosition notes the log position in a response.
func (r *Region) SawPosition(seq uint64) { r.lowest = min(r.lowest, seq) }

// SetStart notes the log position of the recording's starting state, which had been read by the given time.
func (r *Region) SetStart(seq uint64, at int64) {
	r.start = seq
	r.startedAt = at
}

// First returns the record from which to search a log that ends with record head. An earlier record can match only if
// a recorded request retries a write from before the recording, or if the log has lost records.
func (r *Region) First(head uint64) uint64 {
	lowest := min(r.lowest, head)
	if r.startedAt < r.firstWrite && r.start <= lowest {
		return r.start + 1
	}
	return lowest - min(lowest, lookBack) + 1
}

// Match reports whether a logged command executes one of the writes, and returns its idempotency key as it may be
// recorded. Call it in the order of the log: a command also matches if an earlier match has the same request ID.
func (r *Region) Match(operation, requestID string, key []byte) (idempotency string, matches bool) {
	if op, known := kmsapi.Lookup(operation); !known || !op.Mutating() {
		return "", false
	}
	short := Short(string(key))
	if !r.wanted[short] {
		return "", r.wanted[requestID]
	}
	if requestID != "" {
		r.wanted[requestID] = true
	}
	return short, true
}

// AllIn reports whether commands has an execution of each acknowledged write.
func (r *Region) AllIn(commands []Command) bool {
	found := make(map[string]bool, 2*len(commands))
	for _, c := range commands {
		found[c.RequestID] = true
		found[c.Idempotency] = true
	}
	isFound := func(id string) bool { return id != "" && found[id] }
	isMissing := func(w Write) bool { return !isFound(w.Idempotency) && !slices.ContainsFunc(w.RequestIDs, isFound) }
	return !slices.ContainsFunc(r.acknowledged, isMissing)
}
