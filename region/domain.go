package region

import (
	"fmt"
	"iter"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Domain implements statedb.Domain: the state machine that applies log records to a Region's rows.
// It is used both for live application and for replay during verification.
type Domain struct{ Place keyengine.Place }

// Split separates a Raft entry into its encoded log record and its wrapped key material.
func (d Domain) Split(entry []byte) (record []byte, secrets []eventlog.Secret, err error) {
	return codec.SplitEntry(entry)
}

// Life returns the Region's life recorded in state.
func (d Domain) Life(state rows.Reader) uint64 { return keyengine.NewView(state, d.Place).Life() }

// Decode parses an encoded log record.
func (d Domain) Decode(record []byte) (*eventlog.Record, error) { return codec.DecodeRecord(record) }

// Evolve applies a log record to w. An error means that the record is corrupt or too new for this
// binary, and is fatal to the node.
func (d Domain) Evolve(w rows.Writer, _ uint64, rec *eventlog.Record) error {
	for i, encoded := range rec.Events {
		e, err := codec.Decode(encoded)
		if err != nil {
			return fmt.Errorf("event %d: %w", i, err)
		}
		if err := d.checkLevel(w, encoded, e); err != nil {
			return fmt.Errorf("event %d (%s): %w", i, codec.Name(encoded), err)
		}
		keyengine.Evolve(w, d.Place, e)
	}
	responses := make([]keyengine.CommandReply, len(rec.Commands))
	for i, c := range rec.Commands {
		reply, err := storedReply(c)
		if err != nil {
			return fmt.Errorf("command %s: %w", c.RequestID, err)
		}
		responses[i] = keyengine.CommandReply{Dedup: c.Dedup, Operation: c.Operation, Reply: reply}
	}
	keyengine.EvolveCommands(w, rec.At, responses)
	return nil
}

// checkLevel rejects an event that raises the feature level beyond what this binary supports, or
// that requires a feature level the Region has not reached.
func (d Domain) checkLevel(r rows.Reader, encoded eventlog.Event, e keyengine.Event) error {
	if raised, ok := e.(keyengine.LevelRaised); ok && raised.Level > keyengine.FeatureLevel {
		return fmt.Errorf("upgrade this node: the Region is at feature level %d, but this build supports up to %d: %w",
			raised.Level, keyengine.FeatureLevel, format.ErrNewer)
	}
	if needs := codec.Level(encoded); needs > 1 && needs > d.Level(r) {
		return fmt.Errorf("event version %d requires feature level %d, but the Region is at level %d",
			encoded.Version, needs, d.Level(r))
	}
	return nil
}

// Level returns the feature level recorded in the state.
func (d Domain) Level(r rows.Reader) uint32 { return keyengine.NewView(r, d.Place).Level() }

// SupportsMarkers reports whether every node, going by the Region's feature level, can read snapshot markers:
// small references to on-disk state that replace full Raft snapshots.
func (d Domain) SupportsMarkers(r rows.Reader) bool { return d.Level(r) >= levelSnapshotMarkers }

// Newest returns the highest feature level that this binary supports.
func (d Domain) Newest() uint32 { return keyengine.FeatureLevel }

// storedReply returns the JSON response to replay when c is retried, or nil if c is not
// deduplicated.
func storedReply(c eventlog.Command) (reply []byte, err error) {
	if len(c.Dedup) == 0 {
		return nil, nil
	}
	err = canonical.Unmarshal(c.Reply, &reply)
	return reply, err
}

// Materials yields the secret IDs of all key materials that the state refers to.
func (d Domain) Materials(r rows.Reader) iter.Seq[[32]byte] {
	return func(yield func([32]byte) bool) {
		for _, id := range keyengine.NewView(r, d.Place).Materials() {
			if !yield(id) {
				return
			}
		}
	}
}

// Queue returns the row key prefix of the queue that expires the responses stored for deduplicating
// retries. Its rows are ordered oldest first.
func (d Domain) Queue() []byte { return keyengine.ReplyExpiryPrefix() }

// CheckIndexes describes each mismatch between the secondary indexes and the primary rows.
func (d Domain) CheckIndexes(r rows.Reader) []string { return keyengine.CheckIndexes(r, d.Place) }
