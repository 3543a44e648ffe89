package keystore

import (
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// ErrDiverged is in what Fatal is called with where this node's state is not its leader's.
var ErrDiverged = errors.New("state differs from the leader's")

// Format is the newest version of the rows in a store and of a snapshot; a newer one is refused. Version 2 says what has left
// the event log. Where nothing has, version 1 is written.
const Format = 2

// Meta says what a store holds and how far it is.
type Meta struct {
	ClusterID string   `cbor:"1,keyasint"`
	Region    string   `cbor:"2,keyasint"`
	Life      uint64   `cbor:"3,keyasint"` // of the Region; from 1
	Index     uint64   `cbor:"4,keyasint"` // Raft index of the last applied entry
	Term      uint64   `cbor:"5,keyasint"` // and its term
	Seq       uint64   `cbor:"6,keyasint"` // of the last applied record
	At        int64    `cbor:"7,keyasint"` // Region time of that record
	Chain     [32]byte `cbor:"8,keyasint"`
	Digest    Digest   `cbor:"9,keyasint"`
	Archived  Archived `cbor:"10,keyasint,omitzero"`
}

// Archived says which records have left the event log: all up to one.
type Archived struct {
	Seq   uint64   `cbor:"1,keyasint"` // of the last one; 0: none has left
	Chain [32]byte `cbor:"2,keyasint"` // behind it
	Born  int64    `cbor:"3,keyasint"` // Region time of the first one
}

// start is what the first record of the event log follows on.
func (m Meta) start() Stored {
	if m.Archived.Seq == 0 {
		return Stored{Chain: ChainStart(m.ClusterID, m.Region, m.Life)}
	}
	return Stored{Seq: m.Archived.Seq, Chain: m.Archived.Chain}
}

// format is the oldest version that can say m.
func (m Meta) format() byte {
	if m.Archived.Seq == 0 {
		return 1
	}
	return 2
}

// Position is the place of m in the log.
func (m Meta) Position() eventlog.Position {
	return eventlog.Position{Term: m.Term, Index: m.Index, Seq: m.Seq}
}

// belongs refuses a state of another cluster or Region.
func (m Meta) belongs(clusterID, region string) error {
	switch {
	case m.ClusterID != clusterID:
		return fmt.Errorf("state belongs to cluster %q, not to %q", m.ClusterID, clusterID)
	case m.Region != region:
		return fmt.Errorf("state belongs to region %q, not to %q", m.Region, region)
	}
	return nil
}

// encode puts the format before the rest, so that any build can read that much.
func (m Meta) encode() []byte { return append([]byte{m.format()}, canonical.Marshal(m)...) }

func decodeMeta(b []byte) (m Meta, err error) {
	if len(b) == 0 {
		return Meta{}, errors.New("meta row: it is empty")
	}
	if err := format.Check("the state", b[0], Format); err != nil {
		return Meta{}, err
	}
	if err := canonical.Unmarshal(b[1:], &m); err != nil {
		return Meta{}, fmt.Errorf("meta row: %w", err)
	}
	return m, nil
}

// Stored is a row of the event log: a record as it was received, with its place and the chain and
// digest after it.
type Stored struct {
	Seq    uint64   `cbor:"-"` // from the key
	Index  uint64   `cbor:"1,keyasint"`
	Term   uint64   `cbor:"2,keyasint"`
	Chain  [32]byte `cbor:"3,keyasint"`
	Digest Digest   `cbor:"4,keyasint"`
	Record []byte   `cbor:"5,keyasint"`
}

func decodeStored(key, value []byte) (e Stored, err error) {
	if err := canonical.UnmarshalOwn(value, &e); err != nil {
		return Stored{}, fmt.Errorf("event row: %w", err)
	}
	e.Seq, err = eventSeq(key)
	return e, err
}

// secretRow is the value of a row under m/.
type secretRow struct {
	_       struct{} `cbor:",toarray"`
	Leaf    uint64
	Wrapped []byte
}

// leafOf reads the leaf in a row under m/.
func leafOf(value []byte) (uint64, error) {
	var row secretRow
	if err := canonical.UnmarshalOwn(value, &row); err != nil {
		return 0, fmt.Errorf("secret row: %w", err)
	}
	return row.Leaf, nil
}
