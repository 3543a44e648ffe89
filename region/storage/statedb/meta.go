package statedb

import (
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// ErrDiverged is wrapped by the error passed to Config.Fatal when this node's state differs from
// the leader's.
var ErrDiverged = errors.New("state differs from the leader's")

// Format is the newest supported version of the store and snapshot formats. Version 2 adds
// Meta.Archived and is written only after records have been archived. Version 3 is taken; see
// sealedFormat and originFormat.
const Format = 2

// Meta holds a store's identity, applied position, hash chain head and state digest.
type Meta struct {
	ClusterID string   `cbor:"1,keyasint"`
	Region    string   `cbor:"2,keyasint"`
	Life      uint64   `cbor:"3,keyasint"` // starts at 1
	Index     uint64   `cbor:"4,keyasint"` // Raft index of the last applied entry
	Term      uint64   `cbor:"5,keyasint"` // Raft term of the last applied entry
	Seq       uint64   `cbor:"6,keyasint"` // sequence number of the last applied record
	At        int64    `cbor:"7,keyasint"` // Region time of the last applied record, in Unix milliseconds
	Chain     [32]byte `cbor:"8,keyasint"`
	Digest    Digest   `cbor:"9,keyasint"`
	Archived  Archived `cbor:"10,keyasint,omitzero"`
}

// Archived describes the prefix of the event log that was archived and truncated.
type Archived struct {
	Seq       uint64   `cbor:"1,keyasint"` // last archived record, or 0 if there is none
	Chain     [32]byte `cbor:"2,keyasint"` // hash chain value after the last archived record
	CreatedAt int64    `cbor:"3,keyasint"` // Region time of record 1, in Unix milliseconds
}

// start returns the sequence number and hash chain value that precede the oldest retained record.
func (m Meta) start() Stored {
	if m.Archived.Seq == 0 {
		return Stored{Chain: chainStart(m.ClusterID, m.Region, m.Life)}
	}
	return Stored{Seq: m.Archived.Seq, Chain: m.Archived.Chain}
}

// format returns the oldest format version that can represent m.
func (m Meta) format() byte {
	if m.Archived.Seq == 0 {
		return 1
	}
	return 2
}

// Position returns the applied log position.
func (m Meta) Position() eventlog.Position {
	return eventlog.Position{Term: m.Term, Index: m.Index, Seq: m.Seq}
}

// checkOwner returns an error if m belongs to another cluster or Region.
func (m Meta) checkOwner(clusterID, region string) error {
	switch {
	case m.ClusterID != clusterID:
		return fmt.Errorf("state belongs to cluster %q, not to %q", m.ClusterID, clusterID)
	case m.Region != region:
		return fmt.Errorf("state belongs to region %q, not to %q", m.Region, region)
	}
	return nil
}

// encode serializes m with a leading format byte, so that any build can detect a newer format.
func (m Meta) encode() []byte { return append([]byte{m.format()}, canonical.Marshal(m)...) }

func decodeMeta(b []byte) (m Meta, err error) {
	if len(b) == 0 {
		return Meta{}, errors.New("metadata row is empty")
	}
	if err := format.Check("the state", b[0], Format); err != nil {
		return Meta{}, err
	}
	if err := canonical.Unmarshal(b[1:], &m); err != nil {
		return Meta{}, fmt.Errorf("read metadata row: %w", err)
	}
	return m, nil
}

// Stored is a row of the event log: an encoded record, its Raft position, and the hash chain value
// and state digest after applying it.
type Stored struct {
	Seq    uint64   `cbor:"-"` // decoded from the row key
	Index  uint64   `cbor:"1,keyasint"`
	Term   uint64   `cbor:"2,keyasint"`
	Chain  [32]byte `cbor:"3,keyasint"`
	Digest Digest   `cbor:"4,keyasint"`
	Record []byte   `cbor:"5,keyasint"`
}

func decodeStored(key, value []byte) (e Stored, err error) {
	if err := canonical.UnmarshalTrusted(value, &e); err != nil {
		return Stored{}, fmt.Errorf("decode event log row: %w", err)
	}
	e.Seq, err = eventSeq(key)
	return e, err
}

// secretRow is the stored form of wrapped key material, under the prefix m/.
type secretRow struct {
	_       struct{} `cbor:",toarray"`
	Leaf    uint64
	Wrapped []byte
}

// leafOf returns the number of the wrapping key (a leaf of the key hierarchy) recorded in an
// encoded secretRow.
func leafOf(value []byte) (uint64, error) {
	var row secretRow
	if err := canonical.UnmarshalTrusted(value, &row); err != nil {
		return 0, fmt.Errorf("decode key material row: %w", err)
	}
	return row.Leaf, nil
}
