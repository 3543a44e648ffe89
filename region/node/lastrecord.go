package node

import (
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
)

// lastRecord implements region.Config.LastRecord.
func (n *Node) lastRecord() *eventlog.Record {
	stored, ok := n.store.Event(n.store.Applied().Seq)
	if !ok {
		return nil
	}
	record, _ := codec.DecodeRecord(stored.Record) // the store has decoded it before applying it
	return record
}
