// Package keywrap implements AES Key Wrap with Padding (RFC 5649). Clients use it to import key
// material that is too long to encrypt directly with RSA.
//
//	wrapped, err := keywrap.Wrap(kek, key)
//	key, err := keywrap.Unwrap(kek, wrapped)
//
// Wrapping protects a key's confidentiality and integrity, but does not hide its length. The
// functions are safe for concurrent use.
package keywrap

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

const (
	block = 8 // semiblock size: half an AES block
	steps = 6 // number of passes over the semiblocks
	// ivPrefix is the first half of the alternative initial value (RFC 5649, section 3).
	ivPrefix = 0xA65959A6
	// maxKey is the size limit of a wrapped key in bytes, far below the algorithm's own limit.
	maxKey = 1 << 16
)

var errLength = errors.New("key to wrap must be 1 to 65536 bytes long")

// Wrap encrypts key under kek, an AES key.
func Wrap(kek, key []byte) ([]byte, error) {
	if len(key) == 0 || len(key) > maxKey {
		return nil, errLength
	}
	c, err := aes.NewCipher(kek)
	if err != nil {
		return nil, fmt.Errorf("wrap key: %w", err)
	}
	out := make([]byte, block+(len(key)+block-1)/block*block)
	binary.BigEndian.PutUint32(out, ivPrefix)
	binary.BigEndian.PutUint32(out[4:], uint32(len(key)))
	copy(out[block:], key)
	if len(out) == aes.BlockSize {
		c.Encrypt(out, out)
	} else {
		wrapBlocks(c, out)
	}
	return out, nil
}

// wrapBlocks runs the wrapping process of RFC 3394, section 2.2.1, in place. b starts with the
// initial value.
func wrapBlocks(c cipher.Block, b []byte) {
	n := len(b)/block - 1
	var x [aes.BlockSize]byte
	copy(x[:], b[:block])
	for t := 1; t <= steps*n; t++ {
		r := b[block*((t-1)%n+1):][:block]
		copy(x[block:], r)
		c.Encrypt(x[:], x[:])
		copy(r, x[block:])
		binary.BigEndian.PutUint64(x[:], binary.BigEndian.Uint64(x[:])^uint64(t))
	}
	copy(b, x[:block])
}

// Unwrap decrypts and authenticates the output of Wrap. Every failure returns primitive.ErrOpen.
func Unwrap(kek, wrapped []byte) ([]byte, error) {
	c, err := aes.NewCipher(kek)
	if err != nil {
		return nil, primitive.ErrOpen // the client supplies kek too, so a bad length is bad input
	}
	if len(wrapped) < 2*block || len(wrapped)%block != 0 || len(wrapped) > block+maxKey {
		return nil, primitive.ErrOpen
	}
	b := append([]byte(nil), wrapped...)
	if len(b) == aes.BlockSize {
		c.Decrypt(b, b)
	} else {
		unwrapBlocks(c, b)
	}
	// The first block holds a constant and the key's length. The key is padded with up to 7 zero bytes.
	size := int(binary.BigEndian.Uint32(b[4:]))
	paddedSize := len(b) - block
	if binary.BigEndian.Uint32(b) != ivPrefix || size <= paddedSize-block || size > paddedSize ||
		subtle.ConstantTimeCompare(b[block+size:], make([]byte, paddedSize-size)) == 0 {
		clear(b)
		return nil, primitive.ErrOpen
	}
	return b[block:][:size:size], nil
}

// unwrapBlocks runs the unwrapping process of RFC 3394, section 2.2.2, in place.
func unwrapBlocks(c cipher.Block, b []byte) {
	n := len(b)/block - 1
	var x [aes.BlockSize]byte
	copy(x[:], b[:block])
	for t := steps * n; t > 0; t-- {
		r := b[block*((t-1)%n+1):][:block]
		binary.BigEndian.PutUint64(x[:], binary.BigEndian.Uint64(x[:])^uint64(t))
		copy(x[block:], r)
		c.Decrypt(x[:], x[:])
		copy(r, x[block:])
	}
	copy(b, x[:block])
}
