package statedb

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// A snapshot stream consists of a magic string, a format byte and then frames: one header, chunks
// of sorted rows, and a trailer. Each frame is a type byte, a 4-byte length, a CRC-32C of the type
// and payload, and the payload. The CRCs locate corruption early. The authoritative check is the
// trailer's SHA-256, which covers every byte before the trailer frame.
//
// A sealed backup also has frames with encrypted wrapping keys, between its rows and its trailer.
const (
	stateMagic   = "MRDSTATE"
	markerMagic  = "MRDMARK." // a snapshot marker, which has no rows; see snapshot.Mark
	segmentMagic = "MRDEVENT" // an archived part of the event log; see Segment
	frameHeader  = 'H'
	frameRows    = 'R'
	frameKeys    = 'K'
	frameEnd     = 'E'
	frameHead    = 1 + 4 + 4
	chunkBytes   = 256 << 10
	maxFrame     = chunkBytes + maxKey + maxValue + 2*binary.MaxVarintLen64
)

// Format versions that only backups have.
const (
	sealedFormat = 3 // may carry wrapping keys
	originFormat = 4 // may also have an Origin
)

type header struct {
	// Feature level of the state, not of the build, so older builds can often read it.
	Feature uint32 `cbor:"1,keyasint"`
	Meta    Meta   `cbor:"2,keyasint"`
	Origin  Origin `cbor:"3,keyasint,omitzero"`
}

type trailer struct {
	_    struct{} `cbor:",toarray"`
	Rows uint64
	Sum  [32]byte
}

// streamWriter encodes rows in the snapshot stream format.
type streamWriter struct {
	w     io.Writer
	sum   hash.Hash
	chunk []byte
	rows  uint64
	wrote int64
}

func newStreamWriter(w io.Writer, magic string, m Meta, level uint32) (*streamWriter, error) {
	return startStream(w, magic, m.format(), header{Feature: level, Meta: m})
}

func startStream(w io.Writer, magic string, version byte, h header) (*streamWriter, error) {
	s := &streamWriter{w: w, sum: sha256.New()}
	if err := s.write(append([]byte(magic), version)); err != nil {
		return nil, err
	}
	return s, s.frame(frameHeader, canonical.Marshal(h))
}

func (s *streamWriter) write(b []byte) error {
	s.sum.Write(b)
	n, err := s.w.Write(b)
	s.wrote += int64(n)
	return err
}

func (s *streamWriter) frame(kind byte, payload []byte) error {
	head := make([]byte, 0, frameHead)
	head = append(head, kind)
	head = binary.BigEndian.AppendUint32(head, uint32(len(payload)))
	head = binary.BigEndian.AppendUint32(head, frameCRC(kind, payload))
	if err := s.write(head); err != nil {
		return err
	}
	return s.write(payload)
}

func (s *streamWriter) row(key, value []byte) error {
	s.chunk = binary.AppendUvarint(s.chunk, uint64(len(key)))
	s.chunk = append(s.chunk, key...)
	s.chunk = binary.AppendUvarint(s.chunk, uint64(len(value)))
	s.chunk = append(s.chunk, value...)
	s.rows++
	if len(s.chunk) < chunkBytes {
		return nil
	}
	return s.flush()
}

func (s *streamWriter) flush() error {
	if len(s.chunk) == 0 {
		return nil
	}
	err := s.frame(frameRows, s.chunk)
	s.chunk = s.chunk[:0]
	return err
}

func (s *streamWriter) end() error {
	if err := s.flush(); err != nil {
		return err
	}
	t := trailer{Rows: s.rows}
	s.sum.Sum(t.Sum[:0])
	return s.frame(frameEnd, canonical.Marshal(t))
}

func frameCRC(kind byte, payload []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Update(0, table, []byte{kind}), table, payload)
}

// streamReader decodes an untrusted snapshot stream, holding one frame in memory at a time.
type streamReader struct {
	r      *bufio.Reader
	sum    hash.Hash
	header header
	rows   uint64
	keys   []byte // of a sealed backup
	last   []byte // previous row key, to enforce ordering
	at     int64  // byte offset of the current frame, for error messages
}

// newStreamReader reads the start of a snapshot: a magic string, which must be want, one byte with the format
// version, and the header frame. The reader keeps a running checksum (sum), and its offset for error messages (at).
func newStreamReader(r io.Reader, want string) (*streamReader, error) {
	s := &streamReader{r: bufio.NewReaderSize(r, 64<<10), sum: sha256.New()}
	magic := make([]byte, len(want)+1) // including the version byte
	if _, err := io.ReadFull(s.r, magic); err != nil {
		return nil, fmt.Errorf("read snapshot magic: %w", noEOF(err))
	}
	s.at = int64(len(magic))
	s.sum.Write(magic)
	if !bytes.HasPrefix(magic, []byte(want)) {
		return nil, fmt.Errorf("wrong file type: magic is %q, expected %s", magic[:len(want)], want)
	}
	version := magic[len(want)]
	if err := format.Check("the snapshot", version, max(Format, originFormat)); err != nil {
		return nil, err
	}
	kind, payload, err := s.frame()
	if err != nil {
		return nil, err
	}
	if kind != frameHeader {
		return nil, errors.New("snapshot header is missing")
	}
	if err := canonical.Unmarshal(payload, &s.header); err != nil {
		return nil, fmt.Errorf("decode snapshot header: %w", err)
	}
	s.at += int64(frameHead + len(payload))
	return s, nil
}

// frame reads and CRC-checks the next frame. Every frame except the trailer is added to the running
// SHA-256.
func (s *streamReader) frame() (kind byte, payload []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(s.r, head[:]); err != nil {
		return 0, nil, fmt.Errorf("read snapshot frame: %w", noEOF(err))
	}
	n := binary.BigEndian.Uint32(head[1:])
	if n > maxFrame {
		return 0, nil, fmt.Errorf("snapshot frame of %d bytes is too large", n)
	}
	var b bytes.Buffer // grows as data arrives, so a bogus length cannot force a large allocation
	if _, err := io.CopyN(&b, s.r, int64(n)); err != nil {
		return 0, nil, fmt.Errorf("read snapshot frame: %w", noEOF(err))
	}
	kind, payload = head[0], b.Bytes()
	if frameCRC(kind, payload) != binary.BigEndian.Uint32(head[5:]) {
		return 0, nil, errors.New("snapshot frame is damaged: checksum mismatch")
	}
	if kind != frameEnd {
		s.sum.Write(head[:])
		s.sum.Write(payload)
	}
	return kind, payload, nil
}

// each calls f for every row in key order and then verifies the trailer. If it returns an error,
// the caller must discard the rows already received.
func (s *streamReader) each(f func(key, value []byte) error) error {
	for {
		kind, payload, err := s.frame()
		if err != nil {
			return err
		}
		switch kind {
		case frameRows:
			if err := s.chunk(payload, f); err != nil {
				return err
			}
		case frameKeys:
			s.keys = append(s.keys, payload...)
		case frameEnd:
			return s.finish(payload)
		default:
			return fmt.Errorf("snapshot frame has unknown type %d", kind)
		}
		s.at += int64(frameHead + len(payload))
	}
}

func (s *streamReader) chunk(b []byte, f func(key, value []byte) error) error {
	for len(b) > 0 {
		key, rest, err := field(b, maxKey)
		if err != nil {
			return fmt.Errorf("snapshot row %d: key: %w", s.rows, err)
		}
		value, rest, err := field(rest, maxValue)
		if err != nil {
			return fmt.Errorf("snapshot row %d: value: %w", s.rows, err)
		}
		if !hasPrefixIn(snapshotted, key) || bytes.Compare(key, s.last) <= 0 {
			return fmt.Errorf("snapshot row %d: key %q is out of order or has an invalid prefix", s.rows, key)
		}
		if err := f(key, value); err != nil {
			return fmt.Errorf("snapshot row %d: %w", s.rows, err)
		}
		s.last = append(s.last[:0], key...)
		s.rows++
		b = rest
	}
	return nil
}

func field(b []byte, limit uint64) (v, rest []byte, err error) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n > limit || n > uint64(len(b)-size) {
		return nil, nil, errors.New("invalid length prefix in a snapshot row")
	}
	b = b[size:]
	return b[:n], b[n:], nil
}

func (s *streamReader) finish(payload []byte) error {
	var want trailer
	if err := canonical.Unmarshal(payload, &want); err != nil {
		return fmt.Errorf("decode snapshot trailer: %w", err)
	}
	got := trailer{Rows: s.rows}
	s.sum.Sum(got.Sum[:0])
	if got != want {
		return fmt.Errorf("snapshot trailer declares %d rows with SHA-256 %x, but found %d rows with %x",
			want.Rows, want.Sum, got.Rows, got.Sum)
	}
	if _, err := s.r.ReadByte(); !errors.Is(err, io.EOF) {
		return errors.New("snapshot has unexpected data after its trailer")
	}
	return nil
}

// noEOF converts io.EOF to io.ErrUnexpectedEOF, so that callers do not mistake a truncated stream
// for a complete one.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
