// Package ciphertext defines the binary format of a symmetric key's CiphertextBlob and of its
// additional authenticated data.
//
//	magic      "MK", version 1        3 bytes
//	algorithm                         1
//	account    big-endian integer     6
//	key ID     length, then bytes     1 + length
//	material ID                      32
//	salt       for key derivation    16
//	IV                               12
//	ciphertext                        variable
//	tag                              16
//
// The blob contains no Region, so related multi-Region keys can decrypt each other's ciphertexts.
//
// A blob that [Parse] accepts re-encodes to the same bytes, but may still be forged: the
// cryptography is in the packages under keyengine/primitive.
package ciphertext

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Lengths of the parts, in bytes.
const (
	MaterialIDBytes = 32
	SaltBytes       = 16
	IVBytes         = 12
	TagBytes        = 16

	// MaxBytes is the maximum size of a CiphertextBlob in the KMS service model.
	MaxBytes = 6144
)

// Magic starts every blob. Its last byte is the format version.
const Magic = "MK\x01"

const (
	accountBytes   = 6
	headerCapacity = 96 // upper bound on the header size in bytes, for preallocation
)

// Algorithm identifies how a blob was encrypted.
type Algorithm uint8

// Algorithm values appear in ciphertexts and must never be reused.
const (
	// AES256GCM encrypts with AES-256-GCM under a per-message key derived from the key material and
	// the salt.
	AES256GCM Algorithm = 1
	// CustomStore marks a blob whose Sealed bytes were encrypted by a custom key store (CloudHSM or an
	// external key store). If the Region first encrypted the data with AES256GCM (double
	// encryption), the salt and IV belong to that inner layer. Otherwise they are zero.
	CustomStore Algorithm = 2
)

// ErrMalformed is the only error that Parse returns. Clients see it as InvalidCiphertextException,
// like every other decryption failure.
var ErrMalformed = errors.New("malformed ciphertext")

// Key identifies the KMS key and key material that encrypted a blob.
type Key struct {
	Account  string
	KeyID    string
	Material [MaterialIDBytes]byte
}

// Header is the part of a blob that precedes the IV.
type Header struct {
	Algorithm Algorithm
	Key       Key
	Salt      [SaltBytes]byte
}

// Blob is a parsed CiphertextBlob.
type Blob struct {
	Header
	Head   []byte        // raw header bytes, as received
	IV     [IVBytes]byte // AES-GCM nonce
	Sealed []byte        // ciphertext followed by the authentication tag
}

// Append appends the encoded header to dst. It panics if the account or key ID is malformed,
// because both come from a stored key and never from a client.
func (h Header) Append(dst []byte) []byte {
	account, err := strconv.ParseUint(h.Key.Account, 10, 8*accountBytes)
	if err != nil || !arn.ValidAccount(h.Key.Account) || !arn.ValidKeyID(h.Key.KeyID) {
		panic(fmt.Sprintf("ciphertext: invalid key ID %q or account %q in header", h.Key.KeyID, h.Key.Account))
	}
	dst = append(slices.Grow(dst, headerCapacity), Magic...)
	dst = append(dst, byte(h.Algorithm))
	dst = append(dst, binary.BigEndian.AppendUint64(nil, account)[8-accountBytes:]...)
	dst = append(dst, byte(len(h.Key.KeyID)))
	dst = append(dst, h.Key.KeyID...)
	dst = append(dst, h.Key.Material[:]...)
	return append(dst, h.Salt[:]...)
}

// Append appends the encoded blob to dst. It uses Header, IV and Sealed, and ignores Head.
func (b *Blob) Append(dst []byte) []byte {
	dst = b.Header.Append(slices.Grow(dst, headerCapacity+IVBytes+len(b.Sealed)))
	dst = append(dst, b.IV[:]...)
	return append(dst, b.Sealed...)
}

// Size returns the buffer capacity needed for the blob of a plaintext of the given length.
func Size(plaintext int) int { return headerCapacity + IVBytes + plaintext + TagBytes }

// Parse decodes a CiphertextBlob. The result aliases b.
func Parse(b []byte) (*Blob, error) {
	if len(b) > MaxBytes {
		return nil, ErrMalformed
	}
	r := reader{rest: b}
	blob := &Blob{}
	if string(r.take(len(Magic))) != Magic {
		return nil, ErrMalformed
	}
	blob.Algorithm = Algorithm(r.readByte())
	account := binary.BigEndian.Uint64(slices.Concat([]byte{0, 0}, r.fixed(accountBytes)))
	blob.Key.Account = fmt.Sprintf("%012d", account)
	blob.Key.KeyID = string(r.take(int(r.readByte())))
	copy(blob.Key.Material[:], r.take(MaterialIDBytes))
	copy(blob.Salt[:], r.take(SaltBytes))
	blob.Head = b[:len(b)-len(r.rest)]
	copy(blob.IV[:], r.take(IVBytes))
	blob.Sealed = r.rest
	switch {
	case r.short, len(blob.Sealed) < TagBytes, blob.Algorithm != AES256GCM && blob.Algorithm != CustomStore,
		!arn.ValidAccount(blob.Key.Account), !arn.ValidKeyID(blob.Key.KeyID):
		return nil, ErrMalformed
	}
	return blob, nil
}

// reader consumes bytes from rest and records whether the input was too short.
type reader struct {
	rest  []byte
	short bool
}

func (r *reader) take(n int) []byte {
	if n > len(r.rest) {
		r.short, r.rest = true, nil
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// fixed is like take, but returns n zero bytes if the input is too short.
func (r *reader) fixed(n int) []byte {
	if b := r.take(n); b != nil {
		return b
	}
	return make([]byte, n)
}

func (r *reader) readByte() byte { return r.fixed(1)[0] }
