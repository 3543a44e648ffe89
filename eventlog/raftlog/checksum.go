package raftlog

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
)

// errChecksum reports a corrupt log entry or stable-store value.
var errChecksum = errors.New("checksum mismatch")

// checksumBytes is the size of the CRC-32C appended to each log entry and stable-store value. bbolt
// checksums only its two meta pages, so a flipped bit would otherwise be applied and replicated.
// The CRC also covers the index or key, to detect misplaced data.
const checksumBytes = 4

// withChecksum returns a copy of l with a checksum appended to its data.
func withChecksum(l *raft.Log) *raft.Log {
	c := *l
	c.Data = binary.BigEndian.AppendUint32(slices.Clip(l.Data), entrySum(l, l.Data))
	return &c
}

// stripChecksum verifies and removes the checksum of the entry that was read at index.
func stripChecksum(index uint64, l *raft.Log) error {
	n := len(l.Data) - checksumBytes
	if n < 0 || l.Index != index || entrySum(l, l.Data[:n]) != binary.BigEndian.Uint32(l.Data[n:]) {
		return errChecksum
	}
	l.Data = l.Data[:n:n]
	return nil
}

func entrySum(l *raft.Log, data []byte) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	return checksum(head[:], data, l.Extensions)
}

// valueWithChecksum returns a stable-store value with a checksum appended.
func valueWithChecksum(key, value []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(value), checksum(key, value))
}

func stripValueChecksum(key, value []byte) ([]byte, error) {
	n := len(value) - checksumBytes
	if n < 0 || checksum(key, value[:n]) != binary.BigEndian.Uint32(value[n:]) {
		return nil, errChecksum
	}
	return value[:n:n], nil
}

func checksum(parts ...[]byte) (sum uint32) {
	table := crc32.MakeTable(crc32.Castagnoli)
	for _, p := range parts {
		sum = crc32.Update(sum, table, p)
	}
	return sum
}
