package adminapi

import (
	"encoding/json"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
)

// EventsOf decodes the events in the event log record with sequence number seq.
func EventsOf(region string, seq uint64, record *eventlog.Record) []Event {
	return SomeEventsOf(region, seq, record, func(eventlog.Event) bool { return true })
}

// SomeEventsOf is like [EventsOf], but sets Type, Key, Account and Data only in the events that decode accepts.
func SomeEventsOf(region string, seq uint64, record *eventlog.Record, decode func(eventlog.Event) bool) []Event {
	at := time.UnixMilli(record.At).UTC().Format("2006-01-02T15:04:05.000Z07:00")
	events := make([]Event, 0, len(record.Events))
	command, left := 0, 0 // left counts the remaining events of record.Commands[command-1]
	for i, encoded := range record.Events {
		for left == 0 && command < len(record.Commands) {
			left = record.Commands[command].Events
			command++
		}
		left--
		e := Event{Region: region, Seq: seq, I: i, Time: at}
		if command > 0 {
			e.RequestID = record.Commands[command-1].RequestID
			e.Operation = record.Commands[command-1].Operation
			e.More = left > 0
		}
		if decode(encoded) {
			e.setContent(encoded)
		}
		events = append(events, e)
	}
	return events
}

func (e *Event) setContent(encoded eventlog.Event) {
	name, key, content, err := codec.Describe(encoded)
	e.Type = name
	e.Key, e.Account = key.KeyID, key.Account
	if err != nil {
		content, _ = json.Marshal(map[string]string{"error": err.Error()})
	}
	e.Data = content
}
