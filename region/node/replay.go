package node

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// replayedEvents are replayed for every key. An alias can move between keys, and the other two suspend keys and end
// alarms.
var replayedEvents = []string{"AliasCreated", "AliasUpdated", "AliasDeleted", "LifeBegun", "LevelRaised"}

// replayState is a Region's state at a past point, rebuilt by replaying the event log. For a single
// key it applies only that key's events and replayedEvents. Events of other keys therefore use no memory.
type replayState struct {
	keyID string // empty means all keys
	place keyengine.Place
	rows  rows.Memory
	seq   uint64 // sequence number of the last replayed record
	at    int64  // Region time of the last replayed record
}

// replayUntil rebuilds the state at a past point, for the key keyID or, if that is empty, for all keys.
func (h *logHistory) replayUntil(ctx context.Context, keyID string, until adminapi.KeyQuery) (*replayState, error) {
	p := &replayState{keyID: keyID, place: h.config.place()}
	log := h.recordsOfKey(ctx, keyID, replayedEvents, 1, h.seqAt(until))
	if err := p.replay(ctx, log, until); err != nil {
		return nil, err
	}
	return p, nil
}

// replay applies log records, from the first one up to until. It stops early if ctx is canceled.
func (s *replayState) replay(ctx context.Context, log iter.Seq2[statedb.Stored, error], until adminapi.KeyQuery) error {
	for stored, err := range log {
		if err != nil {
			return fmt.Errorf("replaying a past state requires the complete event log: %w", err)
		}
		if until.Seq > 0 && stored.Seq > until.Seq {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("replay the event log: %w", err)
		}
		record, err := codec.DecodeRecord(stored.Record)
		if err != nil {
			return fmt.Errorf("replay record %d: %w", stored.Seq, err)
		}
		if until.AtMillis > 0 && record.At > until.AtMillis {
			return nil
		}
		for _, encoded := range record.Events {
			affectsAll := s.keyID == "" || slices.Contains(replayedEvents, codec.Name(encoded))
			if !affectsAll && !bytes.Contains(encoded.Body, []byte(s.keyID)) {
				continue
			}
			e, err := codec.Decode(encoded)
			if err != nil {
				return fmt.Errorf("replay record %d: %w", stored.Seq, err)
			}
			if affectsAll || codec.KeyOf(e) == s.keyID {
				keyengine.Evolve(&s.rows, s.place, e)
			}
		}
		s.seq, s.at = stored.Seq, record.At
	}
	return nil
}
