package effects

import (
	"context"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// A Record is a decoded record of a Region's event log.
type Record struct {
	Seq     uint64
	Applied time.Time // the true time at which the first node applied it

	at       date
	commands []command
}

type command struct {
	operation string
	requestID string
	dedupKey  string // empty unless a client sent the command
	reply     []byte // the JSON response for that client
	events    []keyengine.Event
}

// ReadLog returns a node's event log. A simulation must then set [Record.Applied], which the log does not store.
func ReadLog(ctx context.Context, node *adminapi.Client) ([]Record, error) {
	var log []Record
	for stored, err := range node.Records(ctx, 1) {
		if err != nil {
			return nil, err
		}
		if next := uint64(len(log) + 1); stored.Seq != next { // a node skips the archives that it cannot read
			return nil, fmt.Errorf("log record %d is not available", next)
		}
		record, err := decodeRecord(stored)
		if err != nil {
			return nil, fmt.Errorf("log record %d: %w", stored.Seq, err)
		}
		log = append(log, record)
	}
	return log, nil
}

func decodeRecord(stored adminapi.Record) (Record, error) {
	raw, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return Record{}, err
	}
	events := make([]keyengine.Event, len(raw.Events))
	for i, encoded := range raw.Events {
		events[i], err = codec.Decode(encoded)
		if err != nil {
			return Record{}, err
		}
	}

	record := Record{Seq: stored.Seq, at: date(raw.At)}
	for _, c := range raw.Commands {
		decoded := command{
			operation: c.Operation,
			requestID: c.RequestID,
			dedupKey:  string(c.Dedup),
			events:    events[:c.Events],
		}
		if len(c.Reply) > 0 {
			if err := canonical.Unmarshal(c.Reply, &decoded.reply); err != nil {
				return Record{}, err
			}
		}
		record.commands = append(record.commands, decoded)
		events = events[c.Events:]
	}
	return record, nil
}
