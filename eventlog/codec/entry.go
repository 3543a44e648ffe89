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

// Size limits for one log entry.
const (
	maxEntryBytes   = 4 << 20
	maxCommands     = 1024
	maxEvents       = 16384
	maxSecrets      = 1024
	maxWrappedBytes = 64 << 10
	maxReplyBytes   = 1 << 20
	dedupBytes      = 32
)

// lengthBytes is the size of a big-endian length prefix.
const lengthBytes = 4

// compressedTag is the first byte of an entry whose record is compressed. No valid length prefix
// starts with this byte.
const compressedTag = 0xff

// minCompressBytes is the smallest record worth compressing. Anything shorter occupies one disk
// page either way.
const minCompressBytes = 4 << 10

// errEntry is wrapped by every error about a log entry's framing.
var errEntry = errors.New("malformed log entry")

// EncodeEntry encodes a log entry as the length-prefixed record followed by the length-prefixed key
// material. The caller must keep the entry within maxEntryBytes.
func EncodeEntry(rec *eventlog.Record, secrets []eventlog.Secret) []byte {
	return frameEntry(nil, canonical.Marshal(rec), canonical.Marshal(secrets))
}

// Compress returns entry with its record in Snappy block format, or entry itself if the saving is
// small. Batched commands compress well, and bbolt rewrites each entry several times as pages fill.
func Compress(entry []byte) []byte {
	record, rest, _ := cutLengthPrefixed(entry)
	if len(record) < minCompressBytes {
		return entry
	}
	packed := snappy.Encode(nil, record)
	if len(packed) > len(record)*7/8 {
		return entry
	}
	return frameEntry([]byte{compressedTag}, packed, rest[lengthBytes:])
}

func frameEntry(head, record, secretBytes []byte) []byte {
	entry := append(make([]byte, 0, len(head)+len(record)+len(secretBytes)+2*lengthBytes), head...)
	entry = append(binary.BigEndian.AppendUint32(entry, uint32(len(record))), record...)
	return append(binary.BigEndian.AppendUint32(entry, uint32(len(secretBytes))), secretBytes...)
}

// SplitEntry splits a log entry into its uncompressed record and its key material. The record bytes
// are the input to the hash chain and may alias data.
//
// An entry consists of an optional compression tag, the length-prefixed record and the length-prefixed
// key material. The size limit also applies to the entry once decompressed.
func SplitEntry(data []byte) (record []byte, secrets []eventlog.Secret, err error) {
	if len(data) > maxEntryBytes {
		return nil, nil, fmt.Errorf("%w: %d bytes exceeds the limit of %d", errEntry, len(data), maxEntryBytes)
	}
	data, isCompressed := bytes.CutPrefix(data, []byte{compressedTag}) // no valid length starts with this byte
	record, rest, ok := cutLengthPrefixed(data)
	if !ok {
		return nil, nil, fmt.Errorf("%w: record is truncated", errEntry)
	}
	if isCompressed {
		otherBytes := lengthBytes + len(rest) // the record's length prefix, and the key material section
		record, err = decompress(record, maxEntryBytes-otherBytes)
		if err != nil {
			return nil, nil, fmt.Errorf("%w: compressed record: %w", errEntry, err)
		}
	}
	secretBytes, rest, ok := cutLengthPrefixed(rest)
	if !ok || len(rest) != 0 {
		return nil, nil, fmt.Errorf("%w: key material section is truncated or has trailing data", errEntry)
	}
	if err := canonical.Unmarshal(secretBytes, &secrets); err != nil {
		return nil, nil, fmt.Errorf("%w: decode key material: %w", errEntry, err)
	}
	if len(secrets) > maxSecrets {
		return nil, nil, fmt.Errorf("%w: %d key materials exceed the limit of %d", errEntry, len(secrets), maxSecrets)
	}
	for _, s := range secrets {
		if len(s.Wrapped) > maxWrappedBytes {
			return nil, nil, fmt.Errorf("%w: wrapped key material of %d bytes exceeds the limit of %d",
				errEntry, len(s.Wrapped), maxWrappedBytes)
		}
	}
	return record, secrets, nil
}

// decompress decodes a Snappy block. It checks the declared length first, to prevent decompression
// bombs.
func decompress(packed []byte, limit int) ([]byte, error) {
	if n, err := snappy.DecodedLen(packed); err == nil && n > limit {
		return nil, fmt.Errorf("decompressed size of %d bytes exceeds the limit of %d", n, limit)
	}
	return snappy.Decode(nil, packed)
}

func cutLengthPrefixed(data []byte) (first, rest []byte, ok bool) {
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

// DecodeRecord decodes and validates a log record. The events stay encoded; see [Decode].
func DecodeRecord(b []byte) (*eventlog.Record, error) {
	if len(b) > maxEntryBytes {
		return nil, fmt.Errorf("log record of %d bytes exceeds the limit of %d", len(b), maxEntryBytes)
	}
	rec := new(eventlog.Record)
	if err := canonical.Unmarshal(b, rec); err != nil {
		return nil, fmt.Errorf("decode log record: %w", err)
	}
	if err := format.Check("the record", rec.Version, eventlog.RecordVersion); err != nil {
		return nil, err
	}
	if err := checkRecord(rec); err != nil {
		return nil, fmt.Errorf("decode log record: %w", err)
	}
	return rec, nil
}

func checkRecord(rec *eventlog.Record) error {
	if len(rec.Commands) > maxCommands || len(rec.Events) > maxEvents {
		return fmt.Errorf("%d commands and %d events exceed the limits of %d and %d",
			len(rec.Commands), len(rec.Events), maxCommands, maxEvents)
	}
	events := 0
	for _, c := range rec.Commands {
		switch {
		case c.Events < 0 || c.Events > len(rec.Events):
			return fmt.Errorf("command has invalid event count %d in the log record", c.Events)
		case len(c.Dedup) != 0 && len(c.Dedup) != dedupBytes:
			return fmt.Errorf("deduplication key has invalid length %d", len(c.Dedup))
		case len(c.Reply) > maxReplyBytes:
			return fmt.Errorf("cached response of %d bytes is too large", len(c.Reply))
		}
		events += c.Events
	}
	if events != len(rec.Events) {
		return fmt.Errorf("record has %d events, but its commands declare %d", len(rec.Events), events)
	}
	return nil
}
