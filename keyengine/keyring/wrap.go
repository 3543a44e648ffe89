package keyring

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// ErrUnwrap means that wrapped key material failed to decrypt: it was modified, or was wrapped for
// another KMS key or Region, or under another key-encryption key.
var ErrUnwrap = errors.New("cannot decrypt wrapped key material")

// wrapVersion is the format version, stored in the first byte of wrapped key material.
const wrapVersion = 1

// Binding identifies the owner of wrapped key material. It is authenticated as associated data,
// together with the ring's Region.
type Binding struct {
	Partition string
	Account   string
	KeyID     string
	ID        family.MaterialID
	Spec      string
}

// Special leaf indexes in the key tree. Each leaf is a key-encryption key (KEK) that wraps one
// stored key material.
const (
	// FirstLeaf is the lowest index of a key-encryption key that is derived from the key tree.
	// Lower indexes belong to legacy keys that were derived from a single master key; see
	// [Ring.DestroyExcept].
	FirstLeaf uint64 = 1 << 32
	// Transit is the index of a temporary key-encryption key, which wraps new or received key
	// material until it is assigned its own leaf of the key tree. That key exists only in this
	// Ring's memory.
	Transit uint64 = 1<<64 - 1
)

// ErrDestroyed means that a key-encryption key was destroyed, so key material wrapped under it is
// unrecoverable.
var ErrDestroyed = errors.New("key-encryption key is destroyed")

// Wrap encrypts key material under the key-encryption key at the given leaf of the key tree. The
// output is version, nonce, ciphertext and tag.
func (r *Ring) Wrap(rand io.Reader, leaf uint64, b Binding, m primitive.Material) ([]byte, error) {
	kek, err := r.kek(leaf)
	if err != nil {
		return nil, fmt.Errorf("wrap under leaf %d of the key hierarchy: %w", leaf, err)
	}
	out := []byte{wrapVersion}
	err = m.Use(func(secret []byte) error {
		out, err = sealRandom(rand, kek, out, r.wrapAAD(b), secret)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("wrap under leaf %d of the key hierarchy: %w", leaf, err)
	}
	return out, nil
}

// Rewrap re-encrypts wrapped key material under a different key-encryption key. from and to are the
// two keys' leaves in the key tree.
func (r *Ring) Rewrap(rand io.Reader, from, to uint64, b Binding, wrapped []byte) ([]byte, error) {
	m, err := r.Unwrap(from, b, wrapped)
	if err != nil {
		return nil, err
	}
	defer m.Destroy()
	return r.Wrap(rand, to, b, m)
}

// Unwrap decrypts the output of Wrap. leaf and b must be the values that were passed to Wrap. The
// error matches ErrUnwrap or ErrDestroyed.
func (r *Ring) Unwrap(leaf uint64, b Binding, wrapped []byte) (primitive.Material, error) {
	kek, err := r.kek(leaf)
	if err != nil {
		return primitive.Material{}, fmt.Errorf("unwrap under leaf %d of the key hierarchy: %w", leaf, err)
	}
	if len(wrapped) == 0 || wrapped[0] != wrapVersion {
		return primitive.Material{}, ErrUnwrap
	}
	secret, ok := openRandom(kek, r.wrapAAD(b), wrapped[1:])
	if !ok {
		return primitive.Material{}, ErrUnwrap
	}
	defer clear(secret)
	return primitive.NewMaterial(secret), nil
}

// kek returns the AES-GCM cipher for the key-encryption key at the given leaf of the key tree.
func (r *Ring) kek(leaf uint64) (cipher.AEAD, error) {
	if leaf == Transit {
		return r.transit()
	}
	r.treeMu.RLock()
	defer r.treeMu.RUnlock()
	if leaf < FirstLeaf && r.master.Len() > 0 {
		return derivedCipher(r.master, legacyKEKInfo(leaf))
	}
	key, ok := r.tree.key(leaf)
	defer clear(key[:])
	if !ok {
		return nil, ErrDestroyed
	}
	return gcm(key[:])
}

// legacyKEKInfo returns the HKDF info string that derives a legacy key-encryption key, one numbered
// below FirstLeaf, from the master key.
func legacyKEKInfo(leaf uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte("meridian/kek/1"), leaf))
}

// newTransit returns a cipher with a random, ephemeral key, for wrapping key material that has no
// key-encryption key of its own yet; see [Transit].
func newTransit() (cipher.AEAD, error) {
	key := make([]byte, keyBytes)
	defer clear(key)
	_, _ = rand.Read(key) // crypto/rand.Read never returns an error
	return gcm(key)
}

// wrapAAD returns the associated data for wrapping key material. Each field is length-prefixed.
func (r *Ring) wrapAAD(b Binding) []byte {
	aad := make([]byte, 0, 192) // usually avoids reallocation
	for _, part := range []string{"mat/v1", b.Partition, r.region, b.Account, b.KeyID, string(b.ID[:]), b.Spec} {
		aad = binary.BigEndian.AppendUint32(aad, uint32(len(part)))
		aad = append(aad, part...)
	}
	return aad
}

// derivedCipher returns an AES-256-GCM cipher whose key is derived from m and info with HKDF.
func derivedCipher(m primitive.Material, info string) (aead cipher.AEAD, err error) {
	key, err := derivedKey(m, info)
	if err != nil {
		return nil, err
	}
	defer clear(key)
	return gcm(key)
}

func derivedKey(m primitive.Material, info string) (key []byte, err error) {
	err = m.Use(func(secret []byte) error {
		key, err = hkdf.Key(sha256.New, secret, nil, info, keyBytes)
		return err
	})
	return key, err
}

func gcm(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// sealRandom encrypts plaintext under a random nonce and appends the nonce and ciphertext to dst.
func sealRandom(rand io.Reader, aead cipher.AEAD, dst, aad, plaintext []byte) ([]byte, error) {
	nonce := make([]byte, aead.NonceSize())
	if _, err := io.ReadFull(rand, nonce); err != nil {
		return nil, fmt.Errorf("read randomness: %w", err)
	}
	return aead.Seal(append(dst, nonce...), nonce, plaintext, aad), nil
}

// openRandom decrypts the output of sealRandom.
func openRandom(aead cipher.AEAD, aad, sealed []byte) ([]byte, bool) {
	n := aead.NonceSize()
	if len(sealed) < n {
		return nil, false
	}
	plaintext, err := aead.Open(nil, sealed[:n], sealed[n:], aad)
	return plaintext, err == nil
}
