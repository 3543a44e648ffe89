package statedb

import (
	"fmt"
	"iter"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Domain interprets log entries and applies them to rows. Its methods must be deterministic, so
// that every node derives the same state.
//
// An error from Split, Decode or Evolve on a committed entry stops the node, because skipping the
// entry would make it diverge from its peers.
type Domain interface {
	// Split splits a log entry into its encoded record and its key material.
	Split(entry []byte) (record []byte, secrets []eventlog.Secret, err error)
	// Decode decodes a record and validates every event. An unknown event type or version is an
	// error.
	Decode(record []byte) (*eventlog.Record, error)
	// Evolve applies the events of the record numbered seq and stores its commands' cached
	// responses for deduplication. It may not write the event log (e/) or metadata (x/). It may
	// delete key material (m/) but must not depend on reading it, because a replay of the event log
	// has none.
	Evolve(w rows.Writer, seq uint64, record *eventlog.Record) error
	// Materials yields the IDs of the key material that the state requires, in any order. [Verify]
	// compares them with the rows under m/.
	Materials(r rows.Reader) iter.Seq[[32]byte]
}

// LifeReporter is implemented by a [Domain] whose records can increase the Region's life.
type LifeReporter interface {
	Life(state rows.Reader) uint64
}

// IndexChecker is implemented by a [Domain] that can independently recompute its derived rows (o/
// and t/). [Verify] uses it, because a replay would only reproduce a bug in Evolve.
type IndexChecker interface {
	// CheckIndexes returns one message for each incorrect derived row. A message about one KMS key ends with a
	// slash and the key's ID.
	CheckIndexes(r rows.Reader) []string
}

// Leveled is implemented by a [Domain] that versions its data with feature levels. Other domains
// are always at level 1.
type Leveled interface {
	// Level returns the feature level of the state in r, starting at 1.
	Level(r rows.Reader) uint32
	// Newest returns the highest feature level that this build supports. State at a higher level is
	// rejected.
	Newest() uint32
}

// MarkerSupport is implemented by a [Domain] that lets Raft store a marker, a small reference to
// the on-disk state, in place of a full local snapshot; see eventlog.Snapshot. Its method
// must return false while an older build, which cannot read markers, might still open the data.
type MarkerSupport interface {
	SupportsMarkers(r rows.Reader) bool
}

func levelOf(d Domain, r rows.Reader) uint32 {
	if l, ok := d.(Leveled); ok {
		return l.Level(r)
	}
	return 1
}

func newestOf(d Domain) uint32 {
	if l, ok := d.(Leveled); ok {
		return l.Newest()
	}
	return 1
}

// checkLevel returns format.ErrNewer if this build does not support the given feature level.
func checkLevel(d Domain, level uint32) error {
	if newest := newestOf(d); level == 0 || level > newest {
		return fmt.Errorf("the state has feature level %d, but this build supports up to %d: %w",
			level, newest, format.ErrNewer)
	}
	return nil
}
