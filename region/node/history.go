package node

import (
	"cmp"
	"context"
	"iter"
	"sort"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// logHistory reads the Region's whole event log: the archived records, and those still in the store.
type logHistory struct {
	config *Config
	store  statedb.Store
	index  *logIndex
}

// records yields the Region's log records starting at from, including archived ones. If the archive
// cannot be read, it calls onMissing with the error and continues with the records still in the
// log.
func (h *logHistory) records(ctx context.Context, from uint64, onMissing func(error)) iter.Seq[statedb.Stored] {
	return h.orRetained(h.allRecords(ctx, from), onMissing)
}

// orRetained yields the records of log. After an error it calls onMissing, and yields those in the store.
func (h *logHistory) orRetained(
	log iter.Seq2[statedb.Stored, error], onMissing func(error),
) iter.Seq[statedb.Stored] {
	return func(yield func(statedb.Stored) bool) {
		for e, err := range log {
			if err != nil {
				onMissing(err)
				h.store.Events(0)(yield)
				return
			}
			if !yield(e) {
				return
			}
		}
	}
}

// allRecords is like records, but yields an error and stops if archived records are unavailable.
func (h *logHistory) allRecords(ctx context.Context, from uint64) iter.Seq2[statedb.Stored, error] {
	var archived statedb.ArchiveReader
	if h.config.Archive != nil {
		archived = h.config.Archive.Reader(ctx)
	}
	return h.store.History(archived, from)
}

// recordsOfKey is like allRecords, but may skip records that have neither the key's ID nor one of the given
// indexedEvents. It yields every record from keep on, and always the newest. If keyID is not a whole key ID, it skips
// nothing.
func (h *logHistory) recordsOfKey(
	ctx context.Context, keyID string, events []string, from, keep uint64,
) iter.Seq2[statedb.Stored, error] {
	if !arn.ValidKeyID(keyID) {
		return h.allRecords(ctx, from)
	}
	return func(yield func(statedb.Stored, error) bool) {
		h.index.catchUp(ctx, h.store)
		next := h.index.search(append([]string{keyID}, events...), keep)
		seq := next(from)
		for skipped := true; skipped; { // each round reads consecutive records
			skipped = false
			for stored, err := range h.allRecords(ctx, seq) {
				if !yield(stored, err) || err != nil {
					return
				}
				seq = next(stored.Seq + 1)
				skipped = seq > stored.Seq+1
				if skipped {
					break
				}
			}
		}
	}
}

// seqAt returns the last record at a point. For a time whose record is archived, it returns the last archived one.
func (h *logHistory) seqAt(at adminapi.KeyQuery) uint64 {
	meta := h.store.Meta()
	last := cmp.Or(at.Seq, meta.Seq)
	if at.AtMillis == 0 || last <= meta.Archived.Seq {
		return last
	}
	first := meta.Archived.Seq + 1
	earlier := sort.Search(int(last-first+1), func(i int) bool {
		stored, _ := h.store.Event(first + uint64(i))
		record, err := codec.DecodeRecord(stored.Record)
		return err != nil || record.At > at.AtMillis // it fails if the record was archived meanwhile
	})
	return meta.Archived.Seq + uint64(earlier)
}
