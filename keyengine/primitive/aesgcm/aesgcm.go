// Package aesgcm implements the SYMMETRIC_DEFAULT key spec: AES-256-GCM under a per-message key
// derived from 256-bit key material.
//
// The encryption context and the key's identity are authenticated with the plaintext. Per-message
// keys remove GCM's limit on the number of messages per key. All decryption failures return the
// same error. All types are safe for concurrent use.
package aesgcm

import (
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

const keyBytes = 32

var (
	_ primitive.Provider = Provider{}
	_ primitive.Encrypts = Provider{}
)

// Provider implements primitive.Provider and primitive.Encrypts.
type Provider struct{}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (Provider) Spec() string { return keyspec.SymmetricDefault }

// Generate creates new key material. It implements primitive.Provider.
func (Provider) Generate(rand io.Reader) (primitive.Material, error) {
	return primitive.ReadMaterial(rand, keyBytes)
}

// Import parses imported key material. It implements primitive.Provider.
func (Provider) Import(raw []byte) (primitive.Material, error) {
	if len(raw) != keyBytes {
		return primitive.Material{}, primitive.ErrMaterial
	}
	return primitive.NewMaterial(raw), nil
}

// Encrypter returns a cipher for the key material. It implements primitive.Encrypts.
func (Provider) Encrypter(m primitive.Material) (primitive.Encrypter, error) {
	if m.Len() != keyBytes {
		return nil, primitive.ErrMaterial
	}
	return encrypter{m}, nil
}

type encrypter struct{ material primitive.Material }

// Seal implements primitive.Encrypter.
func (e encrypter) Seal(
	rand io.Reader, key ciphertext.Key, context map[string]string, plaintext []byte,
) ([]byte, error) {
	var random [ciphertext.SaltBytes + ciphertext.IVBytes]byte
	if _, err := io.ReadFull(rand, random[:]); err != nil {
		return nil, fmt.Errorf("read randomness: %w", err)
	}
	b := ciphertext.Blob{Header: ciphertext.Header{Algorithm: ciphertext.AES256GCM, Key: key}}
	iv := random[copy(b.Salt[:], random[:]):]
	copy(b.IV[:], iv)
	gcm, err := e.messageCipher(b.Salt)
	if err != nil {
		return nil, err
	}
	blob := b.Append(make([]byte, 0, ciphertext.Size(len(plaintext)))) // header and IV; gcm.Seal appends the rest
	return gcm.Seal(blob, iv, plaintext, ciphertext.AAD(blob[:len(blob)-len(iv)], context)), nil
}

// Open implements primitive.Encrypter.
func (e encrypter) Open(b *ciphertext.Blob, context map[string]string) ([]byte, error) {
	if b.Algorithm != ciphertext.AES256GCM {
		return nil, primitive.ErrOpen
	}
	gcm, err := e.messageCipher(b.Salt)
	if err != nil {
		return nil, err
	}
	plaintext, err := gcm.Open(nil, b.IV[:], b.Sealed, ciphertext.AAD(b.Head, context))
	if err != nil {
		return nil, primitive.ErrOpen
	}
	return plaintext, nil
}

// messageCipher returns AES-GCM under the per-message key derived from salt.
func (e encrypter) messageCipher(salt [ciphertext.SaltBytes]byte) (gcm cipher.AEAD, err error) {
	err = e.material.Use(func(material []byte) error {
		key := messageKey(material, salt)
		defer clear(key)
		block, err := aes.NewCipher(key)
		if err != nil {
			return fmt.Errorf("message key: %w", err)
		}
		gcm, err = cipher.NewGCM(block)
		return err
	})
	return gcm, err
}
