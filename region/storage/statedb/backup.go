package statedb

import (
	"fmt"
	"io"
	"slices"
)

// Origin records who wrote a backup. It is zero in other snapshots, and in the backups of earlier releases.
type Origin struct {
	Writer     string `cbor:"1,keyasint,omitempty"` // tells copies of a data directory apart; empty for the original
	SigningKey string `cbor:"2,keyasint,omitempty"` // the Region's public key in hex, which changes with its key ring
	Time       int64  `cbor:"3,keyasint,omitempty"` // by the system clock, in Unix seconds
}

// Header is the start of a snapshot.
type Header struct {
	Meta
	Origin Origin
}

// BackupOptions selects what [WriteBackup] adds to a snapshot.
type BackupOptions struct {
	// Origin is recorded if the state has at least the feature level OriginLevel. Below that, an earlier release must
	// still be able to read the backup.
	Origin      Origin
	OriginLevel uint32
	// SealLeaves, if set, makes a sealed backup, which carries the wrapping keys of its key material. It returns those
	// keys in encrypted form, given their leaves in the key hierarchy.
	SealLeaves func(leaves []uint64) ([]byte, error)
}

// WriteBackup copies a snapshot to out as a backup.
func WriteBackup(snapshot io.Reader, out io.Writer, o BackupOptions) error {
	in, err := newStreamReader(snapshot, stateMagic)
	if err != nil {
		return err
	}
	h, version := in.header, in.header.Meta.format()
	switch {
	case h.Feature >= o.OriginLevel:
		h.Origin, version = o.Origin, originFormat
	case o.SealLeaves != nil:
		version = sealedFormat
	}
	s, err := startStream(out, stateMagic, version, h)
	if err != nil {
		return err
	}

	var leaves []uint64
	err = in.each(func(key, value []byte) error {
		if key[0] == secrets {
			leaf, err := leafOf(value)
			if err != nil {
				return err
			}
			leaves = append(leaves, leaf)
		}
		return s.row(key, value)
	})
	if err != nil {
		return err
	}
	if o.SealLeaves == nil {
		return s.end()
	}

	keys, err := o.SealLeaves(leaves)
	if err != nil {
		return err
	}
	if err := s.flush(); err != nil {
		return err
	}
	for chunk := range slices.Chunk(keys, chunkBytes) {
		if err := s.frame(frameKeys, chunk); err != nil {
			return err
		}
	}
	return s.end()
}

// Inspect validates the framing, checksums, hash chain and digest of a snapshot from any Region. It returns the
// header, and the encrypted keys of a sealed backup. Errors include the offset of the bad frame. If visit is not
// nil, it is called for every row.
func Inspect(r io.Reader, visit func(key, value []byte)) (h Header, keys []byte, err error) {
	in, err := newStreamReader(r, stateMagic)
	if err != nil {
		return Header{}, nil, fmt.Errorf("read snapshot: %w", err)
	}
	if err := newAudit(in.header.Meta).read(in, func(key, value []byte) error {
		if visit != nil {
			visit(key, value)
		}
		return nil
	}); err != nil {
		return Header{}, nil, fmt.Errorf("read snapshot: in the frame at byte %d: %w", in.at, err)
	}
	return Header{in.header.Meta, in.header.Origin}, in.keys, nil
}

// InspectHeader returns a snapshot's header without reading or validating its rows.
func InspectHeader(r io.Reader) (Header, error) {
	in, err := newStreamReader(r, stateMagic)
	if err != nil {
		return Header{}, fmt.Errorf("read snapshot: %w", err)
	}
	return Header{in.header.Meta, in.header.Origin}, nil
}
