package nodetest

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/layout"
)

// Thief is an attacker who tries to decrypt symmetric ciphertexts from stolen files alone, for
// testing crypto-shredding. It scans every byte offset for wrapped key material, so it also
// searches old logs, free pages and backups. It tries each candidate with every key ring and every
// key-tree leaf that a new Region can have used.
type Thief struct {
	wrapped map[string]bool
	rings   []*keyring.Ring
}

// ScanFiles collects candidates for wrapped key material from a file, or from all files under a
// directory.
func (t *Thief) ScanFiles(path string) error {
	if t.wrapped == nil {
		t.wrapped = map[string]bool{}
	}
	return filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		// Wrapped symmetric key material is stored as a 61-byte CBOR byte string whose first byte
		// is the version.
		const size = 61
		head := []byte{0x58, size, 1}
		for at := bytes.Index(text, head); at >= 0; {
			if piece := text[at+2:]; len(piece) >= size {
				t.wrapped[string(piece[:size])] = true
			}
			text = text[at+1:]
			at = bytes.Index(text, head)
		}
		return err
	})
}

// AddRing adds a node's key ring to those that Open tries.
func (t *Thief) AddRing(d layout.NodeDir) error {
	ring, err := d.Ring().Open()
	t.rings = append(t.rings, ring)
	return err
}

// ErrCannotDecrypt indicates that the collected files and key rings cannot decrypt a ciphertext.
var ErrCannotDecrypt = errors.New("cannot decrypt the ciphertext with the collected files and key rings")

// Open tries to decrypt a symmetric ciphertext from the stolen files alone, or returns
// [ErrCannotDecrypt]. It searches for the key material by brute force: it tries every wrapping key
// (leaf) that a collected key ring still has on every candidate for wrapped material.
func (t *Thief) Open(blob []byte) ([]byte, error) {
	parsed, err := ciphertext.Parse(blob)
	if err != nil {
		return nil, err
	}
	const spec = "SYMMETRIC_DEFAULT"
	for _, ring := range t.rings {
		binding := keyring.Binding{
			Partition: arn.PartitionOf(ring.Region()),
			Account:   parsed.Key.Account,
			KeyID:     parsed.Key.KeyID,
			ID:        parsed.Key.Material,
			Spec:      spec,
		}
		for _, leaf := range leaves() {
			if !ring.HasLeaf(leaf) {
				continue
			}
			for wrapped := range t.wrapped {
				material, err := ring.Unwrap(leaf, binding, []byte(wrapped))
				if err != nil {
					continue
				}
				encrypter, err := builtin.Set().Encrypter(spec, material)
				if err != nil {
					return nil, err
				}
				return encrypter.Open(parsed, nil)
			}
		}
	}
	return nil, ErrCannotDecrypt
}

// leaves returns the numbers of the wrapping keys (leaves of the key hierarchy) that a test's key
// material can use: the first 24 assigned in each early Raft term, including term 0, which older
// releases used.
func leaves() (all []uint64) {
	const terms, materials = 12, 24
	for term := range uint64(terms) {
		for i := range uint64(materials) {
			all = append(all, term*keyring.FirstLeaf+i)
		}
	}
	return all
}
