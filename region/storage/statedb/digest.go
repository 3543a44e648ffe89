package statedb

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"math/bits"
)

// Digest is an incremental multiset hash of rows: the sum of their SHA-256 hashes modulo 2^256. It
// is independent of order and cheap to update on each put and delete. It detects corruption and
// bugs, but does not resist an adversary who chooses the rows.
type Digest [32]byte

// String returns the digest in hexadecimal.
func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// Add adds a row to the digest. The row must not be included already.
func (d *Digest) Add(key, value []byte) { d.combine(key, value, bits.Add64) }

// Sub removes a previously added row from the digest.
func (d *Digest) Sub(key, value []byte) { d.combine(key, value, bits.Sub64) }

func (d *Digest) combine(key, value []byte, op func(x, y, carry uint64) (uint64, uint64)) {
	h := rowHash(key, value)
	var carry uint64
	for i := 24; i >= 0; i -= 8 { // big-endian 64-bit limbs, least significant first
		var limb uint64
		limb, carry = op(binary.BigEndian.Uint64(d[i:]), binary.BigEndian.Uint64(h[i:]), carry)
		binary.BigEndian.PutUint64(d[i:], limb)
	}
}

// rowHash returns SHA-256(8-byte key length ‖ key ‖ value).
func rowHash(key, value []byte) (sum [32]byte) {
	h := sha256.New()
	var n [8]byte
	binary.BigEndian.PutUint64(n[:], uint64(len(key)))
	write(h, n[:], key, value)
	h.Sum(sum[:0])
	return sum
}

// chainStart returns the initial value of the event log's hash chain.
func chainStart(clusterID, region string, life uint64) (sum [32]byte) {
	h := sha256.New()
	write(h, []byte("meridian/chain/1"), []byte(clusterID), []byte(region), binary.BigEndian.AppendUint64(nil, life))
	h.Sum(sum[:0])
	return sum
}

// ChainNext returns the hash chain value after appending record.
func ChainNext(before [32]byte, record []byte) (sum [32]byte) {
	h := sha256.New()
	write(h, before[:], record)
	h.Sum(sum[:0])
	return sum
}

func write(h hash.Hash, parts ...[]byte) {
	for _, p := range parts {
		h.Write(p) // hash.Hash.Write never returns an error
	}
}
