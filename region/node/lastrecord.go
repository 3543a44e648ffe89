package node

import (
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
)

// lastRecord implements region.Config.LastRecord.
func (n *Node) lastRecord() *eventlog.Record {
	for seq := n.store.Applied().Seq; ; seq-- {
		stored, ok := n.store.Event(seq)
		if !ok {
			return nil
		}
		record, _ := codec.DecodeRecord(stored.Record) // the store has decoded it before applying it
		isAdvance := len(record.Commands) == 1 && record.Commands[0].Operation == keyengine.AdvanceClock{}.Operation()
		if !isAdvance {
			return record
		}
	}
}
