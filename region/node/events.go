package node

import (
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/keystore"
)

// describe decodes a log record into events for the admin API. A decoding error is only logged,
// because applying such a record would already have stopped the node.
func (a *adminAPI) describe(stored keystore.Stored) []control.Event {
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		a.config.Logger.Error("failed to decode an event log record", "seq", stored.Seq, "err", err)
		return nil
	}
	return control.EventsOf(a.config.Region.Name, stored.Seq, record)
}

// eventsOfKey returns those of a record's events that concern key, or all if key is empty. The last event that
// it keeps of each command marks the command's end.
func eventsOfKey(events []control.Event, key string) []control.Event {
	if key == "" {
		return events
	}
	var kept []control.Event
	for _, e := range events {
		if e.Key == key {
			kept = append(kept, e)
		}
		if !e.More && len(kept) > 0 {
			kept[len(kept)-1].More = false
		}
	}
	return kept
}
