package node

import (
	"bytes"
	"context"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// logIndex tells a reader of one key's history which log records it can skip. Its terms are the key IDs in a record's
// events, and the names of the events in indexedEvents.
//
// The index is in memory only. It has every term of the records in (archived, last], and knows nothing about the
// others, which must be read. It grows as the node applies records. After a restart or a snapshot install it is
// empty, until the first reader calls catchUp. The zero value is ready to use.
type logIndex struct {
	mu       sync.Mutex
	archived uint64
	last     uint64
	postings []posting // sorted; never modified below its length, so readers need no lock
}

// indexedEvents are the events that can affect a key without containing its ID.
var indexedEvents = slices.Concat(lifeEvents, replayedEvents, []string{storeEvent})

// A posting says that a record has a term. It holds the record's sequence number above a hash of the term. A search
// of these 8 bytes is thousands of times cheaper than reading the record, and a collision only costs one such read.
type posting uint64

const termBits = 24

func newPosting(seq uint64, term []byte) posting {
	return posting(seq<<termBits) | posting(crc32.ChecksumIEEE(term)).term()
}

func (p posting) seq() uint64   { return uint64(p >> termBits) }
func (p posting) term() posting { return p & (1<<termBits - 1) }

// postingsAfter returns the postings of the records after seq.
func postingsAfter(postings []posting, seq uint64) []posting {
	i, _ := slices.BinarySearch(postings, posting((seq+1)<<termBits))
	return postings[i:]
}

// observe follows a change of the state store.
func (l *logIndex) observe(change statedb.Change) {
	if change.All {
		l.reset()
	}
	if change.Record != nil {
		l.add(change.Seq, change.Record)
		l.dropThrough(change.Meta.Archived.Seq)
	}
}

func (l *logIndex) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.archived = 0
	l.last = 0
	l.postings = nil
}

// dropThrough forgets the records up to archived, and returns the last record that needs no indexing.
func (l *logIndex) dropThrough(archived uint64) (last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if archived > l.archived {
		l.archived = archived
		l.last = max(l.last, archived)
		l.postings = postingsAfter(l.postings, archived)
	}
	return l.last
}

// add indexes a record, unless it is indexed already or would leave a gap.
func (l *logIndex) add(seq uint64, record *eventlog.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if seq != l.last+1 {
		return
	}

	start := len(l.postings)
	for _, e := range record.Events {
		if name := codec.Name(e); slices.Contains(indexedEvents, name) {
			l.postings = append(l.postings, newPosting(seq, []byte(name)))
		}
		l.postings = appendKeyIDs(l.postings, seq, e.Body)
	}
	added := l.postings[start:]
	slices.Sort(added)
	l.postings = l.postings[:start+len(slices.Compact(added))]
	l.last = seq
}

// appendKeyIDs appends a posting for each key ID in an encoded event. It searches for their CBOR header, because
// decoding each event again would slow down writes.
func appendKeyIDs(postings []posting, seq uint64, body []byte) []posting {
	const idLength = 36
	header := []byte{0x78, idLength} // a text string, and its length
	for {
		_, body, _ = bytes.Cut(body, header)
		if len(body) < idLength {
			return postings
		}
		if id := body[:idLength]; arn.ValidKeyID(string(id)) {
			postings = append(postings, newPosting(seq, id))
		}
	}
}

// catchUp indexes the records that store has and the index lacks. It may stop early, which only costs readers time.
func (l *logIndex) catchUp(ctx context.Context, store statedb.Store) {
	last := l.dropThrough(store.Meta().Archived.Seq)
	for stored := range store.Events(last + 1) {
		record, err := codec.DecodeRecord(stored.Record)
		if err != nil || ctx.Err() != nil {
			return
		}
		l.add(stored.Seq, record)
	}
}

// search returns a function that maps a sequence number to the first record from there on that may have one of the
// terms. That function never skips the record keep, nor a later one.
func (l *logIndex) search(terms []string, keep uint64) (next func(seq uint64) uint64) {
	var wanted []posting
	for _, term := range terms {
		wanted = append(wanted, newPosting(0, []byte(term)))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	archived, postings := l.archived, l.postings
	keep = min(keep, l.last)

	return func(seq uint64) uint64 {
		if seq <= archived || seq >= keep {
			return seq
		}
		for _, p := range postingsAfter(postings, seq-1) {
			if slices.Contains(wanted, p.term()) {
				return min(p.seq(), keep)
			}
		}
		return keep
	}
}
