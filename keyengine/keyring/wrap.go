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

// ErrUnwrap says that a wrapped material does not open: it was changed, or wrapped for another key,
// leaf or Region.
var ErrUnwrap = errors.New("wrapped key material does not open")

// wrapVersion is the first byte of a wrapped material.
const wrapVersion = 1

// Binding is what a wrapped material belongs to. The Region is the ring's own.
type Binding struct {
	Partition string
	Account   string
	KeyID     string
	ID        family.MaterialID
	Spec      string
}

// Leaves. Each stored material has one of its own.
const (
	// FirstLeaf is the first leaf whose key can be destroyed by itself. Materials under earlier ones are of a time when all keys
	// followed from one that the ring kept: see Keep.
	FirstLeaf uint64 = 1 << 32
	// Transit is for a material that was made or opened and waits for its leaf. Its key is in the memory of this Ring alone.
	Transit uint64 = 1<<64 - 1
)

// ErrDestroyed says that the key of a leaf is gone, and with it whatever was wrapped under it.
var ErrDestroyed = errors.New("key-encryption key is destroyed")

// Wrap encrypts m under the KEK of a leaf: version, nonce, ciphertext, tag.
func (r *Ring) Wrap(rand io.Reader, leaf uint64, b Binding, m primitive.Material) ([]byte, error) {
	kek, err := r.kek(leaf)
	if err != nil {
		return nil, fmt.Errorf("wrap under leaf %d: %w", leaf, err)
	}
	out := []byte{wrapVersion}
	err = m.Use(func(secret []byte) error {
		out, err = sealRandom(rand, kek, out, r.wrapAAD(b), secret)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("wrap under leaf %d: %w", leaf, err)
	}
	return out, nil
}

// Rewrap takes what was wrapped under one leaf to another.
func (r *Ring) Rewrap(rand io.Reader, from, to uint64, b Binding, wrapped []byte) ([]byte, error) {
	m, err := r.Unwrap(from, b, wrapped)
	if err != nil {
		return nil, err
	}
	defer m.Destroy()
	return r.Wrap(rand, to, b, m)
}

// Unwrap decrypts what Wrap returned for the same leaf and binding. The error is ErrUnwrap or ErrDestroyed.
func (r *Ring) Unwrap(leaf uint64, b Binding, wrapped []byte) (primitive.Material, error) {
	kek, err := r.kek(leaf)
	if err != nil {
		return primitive.Material{}, fmt.Errorf("unwrap under leaf %d: %w", leaf, err)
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

// kek returns the cipher of one leaf.
func (r *Ring) kek(leaf uint64) (cipher.AEAD, error) {
	if leaf == Transit {
		return r.transit()
	}
	r.leaves.RLock()
	defer r.leaves.RUnlock()
	if leaf < FirstLeaf && r.master.Len() > 0 {
		return derivedCipher(r.master, earlierKey(leaf))
	}
	key, ok := r.tree.key(leaf)
	defer clear(key[:])
	if !ok {
		return nil, ErrDestroyed
	}
	return gcm(key[:])
}

// earlierKey is the purpose for which the KEK of a leaf before FirstLeaf is derived from the master key.
func earlierKey(leaf uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte("meridian/kek/1"), leaf))
}

// newTransit makes the cipher of the leaf Transit.
func newTransit() (cipher.AEAD, error) {
	key := make([]byte, keyBytes)
	defer clear(key)
	_, _ = rand.Read(key) // it never fails
	return gcm(key)
}

// wrapAAD is what a wrapped material is bound to: every part after its length.
func (r *Ring) wrapAAD(b Binding) []byte {
	aad := make([]byte, 0, 192) // mostly enough
	for _, part := range []string{"mat/v1", b.Partition, r.region, b.Account, b.KeyID, string(b.ID[:]), b.Spec} {
		aad = binary.BigEndian.AppendUint32(aad, uint32(len(part)))
		aad = append(aad, part...)
	}
	return aad
}

// derivedCipher returns AES-256-GCM under a key derived from m for one purpose.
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

// sealRandom appends a random nonce and the sealed plaintext to dst.
func sealRandom(rand io.Reader, aead cipher.AEAD, dst, aad, plaintext []byte) ([]byte, error) {
	nonce := make([]byte, aead.NonceSize())
	if _, err := io.ReadFull(rand, nonce); err != nil {
		return nil, fmt.Errorf("read randomness: %w", err)
	}
	return aead.Seal(append(dst, nonce...), nonce, plaintext, aad), nil
}

// openRandom opens what sealRandom appended.
func openRandom(aead cipher.AEAD, aad, sealed []byte) ([]byte, bool) {
	n := aead.NonceSize()
	if len(sealed) < n {
		return nil, false
	}
	plaintext, err := aead.Open(nil, sealed[:n], sealed[n:], aad)
	return plaintext, err == nil
}
