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
