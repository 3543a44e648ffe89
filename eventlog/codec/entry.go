package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/golang/snappy"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// Bounds of an entry of the log.
const (
	MaxEntryBytes   = 4 << 20
	MaxCommands     = 1024
	MaxEvents       = 16384
	MaxSecrets      = 1024
	MaxWrappedBytes = 64 << 10
	maxReplyBytes   = 1 << 20
	dedupBytes      = 32
)

// lengthBytes is the length of a length: unsigned, big-endian.
const lengthBytes = 4

// compressed is the first byte of an entry whose record is compressed. No length begins with it.
const compressed = 0xff

// leastCompressed is the length of the shortest record that is compressed: a shorter one takes a page of the disk either way.
const leastCompressed = 4 << 10

// ErrEntry is wrapped by every error about an entry's frame.
var ErrEntry = errors.New("malformed log entry")

// EncodeEntry makes a log entry: the record, then the secrets, each part after its length. A caller
// that builds a batch stops before MaxEntryBytes.
func EncodeEntry(rec *eventlog.Record, secrets []eventlog.Secret) []byte {
	return join(nil, canonical.Marshal(rec), canonical.Marshal(secrets))
}

// Compress returns an entry with its record in Snappy's block format, if that is worth it. The commands of a record have much in
// common, and bbolt writes each entry again with the next few. Only Regions at keyengine.Level15 may append such an entry.
func Compress(entry []byte) []byte {
	record, rest, _ := part(entry)
	if len(record) < leastCompressed {
		return entry
	}
	short := snappy.Encode(nil, record)
	if len(short) > len(record)*7/8 {
		return entry
	}
	return join([]byte{compressed}, short, rest[lengthBytes:])
}

func join(head, record, beside []byte) []byte {
	entry := append(make([]byte, 0, len(head)+len(record)+len(beside)+2*lengthBytes), head...)
	entry = append(binary.BigEndian.AppendUint32(entry, uint32(len(record))), record...)
	return append(binary.BigEndian.AppendUint32(entry, uint32(len(beside))), beside...)
}

// SplitEntry takes an entry apart. The record's bytes are those that the chain hashes; they may be a
// part of data, not a copy.
func SplitEntry(data []byte) (record []byte, secrets []eventlog.Secret, err error) {
	if len(data) > MaxEntryBytes {
		return nil, nil, fmt.Errorf("%w: %d bytes, at most %d", ErrEntry, len(data), MaxEntryBytes)
	}
	data, short := bytes.CutPrefix(data, []byte{compressed})
	record, rest, ok := part(data)
	if !ok {
		return nil, nil, fmt.Errorf("%w: record cut off", ErrEntry)
	}
	if short {
		if record, err = expand(record, MaxEntryBytes-lengthBytes-len(rest)); err != nil {
			return nil, nil, fmt.Errorf("%w: compressed record: %w", ErrEntry, err)
		}
	}
	beside, rest, ok := part(rest)
	if !ok || len(rest) != 0 {
		return nil, nil, fmt.Errorf("%w: secrets cut off or followed by more", ErrEntry)
	}
	if err := canonical.Unmarshal(beside, &secrets); err != nil {
		return nil, nil, fmt.Errorf("%w: secrets: %w", ErrEntry, err)
	}
	if len(secrets) > MaxSecrets {
		return nil, nil, fmt.Errorf("%w: %d secrets, at most %d", ErrEntry, len(secrets), MaxSecrets)
	}
	for _, s := range secrets {
		if len(s.Wrapped) > MaxWrappedBytes {
			return nil, nil, fmt.Errorf("%w: secret of %d bytes, at most %d", ErrEntry, len(s.Wrapped), MaxWrappedBytes)
		}
	}
	return record, secrets, nil
}

// expand decompresses a record. A few bytes can claim gigabytes, so the length comes first.
func expand(short []byte, most int) ([]byte, error) {
	if n, err := snappy.DecodedLen(short); err == nil && n > most {
		return nil, fmt.Errorf("%d bytes, at most %d", n, most)
	}
	return snappy.Decode(nil, short)
}

func part(data []byte) (first, rest []byte, ok bool) {
	if len(data) < lengthBytes {
		return nil, nil, false
	}
	n := binary.BigEndian.Uint32(data)
	rest = data[lengthBytes:]
	if uint64(n) > uint64(len(rest)) {
		return nil, nil, false
	}
	return rest[:n:n], rest[n:], true
}

// DecodeRecord reads a record. It checks the record's own shape; Decode reads its events.
func DecodeRecord(b []byte) (*eventlog.Record, error) {
	if len(b) > MaxEntryBytes {
		return nil, fmt.Errorf("record of %d bytes: at most %d", len(b), MaxEntryBytes)
	}
	rec := new(eventlog.Record)
	if err := canonical.Unmarshal(b, rec); err != nil {
		return nil, fmt.Errorf("record: %w", err)
	}
	if err := format.Check("the record", rec.Version, eventlog.RecordVersion); err != nil {
		return nil, err
	}
	if err := checkRecord(rec); err != nil {
		return nil, fmt.Errorf("record: %w", err)
	}
	return rec, nil
}

func checkRecord(rec *eventlog.Record) error {
	if len(rec.Commands) > MaxCommands || len(rec.Events) > MaxEvents {
		return fmt.Errorf("%d commands, %d events: at most %d and %d", len(rec.Commands), len(rec.Events), MaxCommands, MaxEvents)
	}
	events := 0
	for _, c := range rec.Commands {
		switch {
		case c.Events < 0 || c.Events > len(rec.Events):
			return fmt.Errorf("command with %d events", c.Events)
		case len(c.Dedup) != 0 && len(c.Dedup) != dedupBytes:
			return fmt.Errorf("de-duplication key of %d bytes", len(c.Dedup))
		case len(c.Reply) > maxReplyBytes:
			return fmt.Errorf("reply of %d bytes", len(c.Reply))
		}
		events += c.Events
	}
	if events != len(rec.Events) {
		return fmt.Errorf("%d events, but the commands have %d", len(rec.Events), events)
	}
	return nil
}
