package raftlog

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/keyengine/format"
)

// hashicorp/raft stores a snapshot's index, term and membership in meta.json without a checksum. To
// detect corruption, each snapshot file starts with a header that repeats them: magic, 4-byte
// length, CRC-32C and JSON. The two copies are compared on every open. The header is never sent to
// other nodes, and snapshots from older builds lack it.
const (
	headerMagic         = "MRDRAFT1"
	headerVersionOffset = len(headerMagic) - 1 // offset of the version digit in the magic
	maxHeaderBytes      = 1 << 20
	headerPrefixBytes   = len(headerMagic) + 4 + checksumBytes
)

var errMeta = errors.New("meta.json does not match the snapshot header")

func encodeHeader(m *raft.SnapshotMeta) ([]byte, error) {
	body, err := json.Marshal(raft.SnapshotMeta{
		Version:            m.Version,
		Index:              m.Index,
		Term:               m.Term,
		Configuration:      m.Configuration,
		ConfigurationIndex: m.ConfigurationIndex,
	})
	if err != nil {
		return nil, err
	}
	b := binary.BigEndian.AppendUint32([]byte(headerMagic), uint32(len(body)))
	b = binary.BigEndian.AppendUint32(b, checksum(body))
	return append(b, body...), nil
}

// openStored opens a snapshot file and verifies and strips its header. If the file is only a marker
// (a reference to the on-disk state), openStored returns it as is, whereas Open substitutes the
// state.
func (store snapshotStore) openStored(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := store.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	in := bufio.NewReader(r)
	n, err := readHeader(in, meta)
	if err != nil {
		return nil, nil, errors.Join(err, r.Close())
	}
	stripped := *meta
	stripped.Size -= int64(n)
	return &stripped, readCloser{in, r}, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

// isNewerMagic reports whether magic, which is as long as headerMagic, differs from it only by a higher
// version digit.
func isNewerMagic(magic string) bool {
	return magic[:headerVersionOffset] == headerMagic[:headerVersionOffset] && magic > headerMagic
}

// readHeader consumes the snapshot's header, if present, checks it against meta and returns its length
// in bytes. The header repeats Raft's metadata, which has no checksum of its own. It consists of a
// magic string that ends in a version digit, a 4-byte length, a checksum and the encoded metadata.
func readHeader(in *bufio.Reader, meta *raft.SnapshotMeta) (int, error) {
	switch magic, err := in.Peek(len(headerMagic)); {
	case err != nil:
		return 0, nil // the caller's next read returns the same error
	case isNewerMagic(string(magic)):
		return 0, fmt.Errorf("snapshot header has version %q, but this build supports up to %q: %w",
			magic[headerVersionOffset:], headerMagic[headerVersionOffset:], format.ErrNewer)
	case string(magic) != headerMagic: // older builds wrote no header
		return 0, nil
	}
	prefix := make([]byte, headerPrefixBytes)
	if _, err := io.ReadFull(in, prefix); err != nil {
		return 0, fmt.Errorf("read snapshot header: %w", err)
	}
	n := binary.BigEndian.Uint32(prefix[len(headerMagic):])
	if n > maxHeaderBytes {
		return 0, fmt.Errorf("snapshot header of %d bytes is too large", n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(in, body); err != nil {
		return 0, fmt.Errorf("read snapshot header: %w", err)
	}
	if checksum(body) != binary.BigEndian.Uint32(prefix[len(headerMagic)+4:]) {
		return 0, fmt.Errorf("read snapshot header: %w", errChecksum)
	}
	want, err := encodeHeader(meta)
	if err != nil {
		return 0, err
	}
	if !bytes.Equal(want[headerPrefixBytes:], body) {
		return 0, errMeta
	}
	return headerPrefixBytes + len(body), nil
}
