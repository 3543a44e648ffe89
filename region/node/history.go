package node

import (
	"context"
	"iter"

	"github.com/meridian-kms/meridian/region/keystore"
)

// logHistory reads the Region's whole event log: the archived records, and those still in the store.
type logHistory struct {
	config *Config
	store  *keystore.Store
}

// records yields the Region's log records starting at from, including archived ones. If the archive
// cannot be read, it calls onMissing with the error and continues with the records still in the
// log.
func (h *logHistory) records(ctx context.Context, from uint64, onMissing func(error)) iter.Seq[keystore.Stored] {
	return func(yield func(keystore.Stored) bool) {
		for e, err := range h.allRecords(ctx, from) {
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
func (h *logHistory) allRecords(ctx context.Context, from uint64) iter.Seq2[keystore.Stored, error] {
	var archived keystore.ArchiveReader
	if h.config.Archive != nil {
		archived = h.config.Archive.Past(ctx)
	}
	return h.store.History(archived, from)
}
