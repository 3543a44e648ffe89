package logtest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Counters is a statedb.Domain whose state is a set of named counters. Increments are not
// idempotent, so a lost or duplicated record shows up as a wrong count.
type Counters struct{}

// Event types of the Counters domain. Each event body is the name of a counter or secret.
const (
	Add           uint16 = 1 // increments the named counter
	Drop          uint16 = 2 // deletes the named counter
	RequireSecret uint16 = 3
	DeleteSecret  uint16 = 4 // clears that requirement and deletes the secret
)

// Event returns a Counters event of the given type for the named counter or secret.
func Event(kind uint16, name string) eventlog.Event {
	return eventlog.Event{Type: kind, Version: 1, Body: canonical.Marshal(name)}
}

// Entry returns a log entry whose record has the given term, timestamp and events.
func Entry(term uint64, at int64, events []eventlog.Event, secrets ...eventlog.Secret) []byte {
	record := eventlog.Record{Version: eventlog.RecordVersion, Term: term, At: at, Events: events}
	entry := Framed(canonical.Marshal(record))
	if len(secrets) > 0 {
		entry = append(entry, canonical.Marshal(secrets)...)
	}
	return entry
}

// Framed adds the length prefix to an encoded record, producing a log entry without key material.
func Framed(record []byte) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(record))), record...)
}

// AddTo returns a log entry that increments each named counter.
func AddTo(term uint64, names ...string) []byte {
	var events []eventlog.Event
	for _, n := range names {
		events = append(events, Event(Add, n))
	}
	return Entry(term, 0, events)
}

// Count returns the value of the named counter, or 0 if it does not exist.
func Count(r rows.Reader, name string) uint64 {
	v, ok := r.Get(counterKey(name))
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// SecretID returns the key material ID for a secret's name.
func SecretID(name string) (id [32]byte) {
	copy(id[:], name)
	return id
}

func counterKey(name string) []byte { return []byte("k/" + name) }
func demandKey(name string) []byte  { return []byte("f/" + name) }

// Split splits a log entry into its record and its secrets.
func (Counters) Split(entry []byte) (record []byte, secrets []eventlog.Secret, err error) {
	if len(entry) < 4 {
		return nil, nil, errors.New("short entry")
	}
	n := binary.BigEndian.Uint32(entry)
	if uint64(n) > uint64(len(entry)-4) {
		return nil, nil, errors.New("log record is longer than its Raft entry")
	}
	record, rest := entry[4:4+n], entry[4+n:]
	if len(rest) > 0 {
		err = canonical.Unmarshal(rest, &secrets)
	}
	return record, secrets, err
}

// Decode decodes a record and validates its events.
func (Counters) Decode(record []byte) (*eventlog.Record, error) {
	var r eventlog.Record
	if err := canonical.Unmarshal(record, &r); err != nil {
		return nil, err
	}
	for i, e := range r.Events {
		var name string
		if e.Type < Add || e.Type > DeleteSecret || e.Version != 1 {
			return nil, fmt.Errorf("event %d: unknown type %d, version %d", i, e.Type, e.Version)
		}
		if err := canonical.Unmarshal(e.Body, &name); err != nil {
			return nil, err
		}
	}
	return &r, nil
}

// Evolve applies a record's events. It also maintains a derived index row under o/ for each
// counter.
func (Counters) Evolve(w rows.Writer, _ uint64, r *eventlog.Record) error {
	for _, e := range r.Events {
		var name string
		if err := canonical.Unmarshal(e.Body, &name); err != nil {
			return err
		}
		switch e.Type {
		case Add:
			n := Count(w, name) + 1
			w.Put(counterKey(name), binary.BigEndian.AppendUint64(nil, n))
			w.Put([]byte("o/"+name), []byte{1})
		case Drop:
			w.Delete(counterKey(name))
			w.Delete([]byte("o/" + name))
		case RequireSecret:
			w.Put(demandKey(name), []byte{})
		case DeleteSecret:
			id := SecretID(name)
			w.Delete(demandKey(name))
			w.Delete(append([]byte("m/"), id[:]...))
		}
	}
	return nil
}

// SupportsMarkers implements statedb.MarkerSupport. It always lets Raft store a marker (a small reference to
// the on-disk state) in place of a full snapshot.
func (Counters) SupportsMarkers(rows.Reader) bool { return true }

// Materials yields the IDs of the secrets (stand-ins for key material) that the state in r refers
// to.
func (Counters) Materials(r rows.Reader) iter.Seq[[32]byte] {
	return func(yield func([32]byte) bool) {
		for k := range r.Scan([]byte("f/"), nil) {
			if !yield(SecretID(string(k[2:]))) {
				return
			}
		}
	}
}
