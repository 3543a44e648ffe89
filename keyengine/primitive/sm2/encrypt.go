package sm2

import (
	"bytes"
	"crypto/subtle"
	"encoding/asn1"
	"errors"
	"io"
	"math/big"
	"slices"

	"github.com/emmansun/gmsm/kdf"
	"github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/sm3"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

const (
	maxPlaintext  = 1024
	maxCiphertext = 2 * maxPlaintext // DER adds less than 200 bytes
	sequence      = 0x30             // DER SEQUENCE tag; the library would also accept non-DER ciphertexts
)

// BareEncrypter returns an asymmetric cipher for the key material. It implements
// primitive.EncryptsBare.
func (Provider) BareEncrypter(m primitive.Material) (primitive.BareEncrypter, error) {
	key, err := primitive.Prepare(m, parseSM2)
	if err != nil {
		return nil, err
	}
	return encrypter{key}, nil
}

type encrypter struct {
	key primitive.Prepared[*sm2.PrivateKey]
}

// Encrypt implements primitive.BareEncrypter.
func (e encrypter) Encrypt(rand io.Reader, algorithm string, plaintext []byte) ([]byte, error) {
	switch {
	case algorithm != "SM2PKE":
		return nil, primitive.ErrAlgorithm
	case len(plaintext) == 0 || len(plaintext) > maxPlaintext:
		return nil, primitive.ErrInput
	}
	return primitive.With(e.key, func(key *sm2.PrivateKey) ([]byte, error) {
		// If a nonce gives a mask of zero, as one in 256 does for a one-byte plaintext, the library retries with
		// a public key that it has overwritten. Nobody can decrypt the result, so check each ciphertext.
		for range 16 {
			ciphertext, err := sm2.EncryptASN1(rand, &key.PublicKey, plaintext)
			if err != nil {
				return nil, err
			}
			if decrypted, err := key.Decrypt(nil, ciphertext, sm2.ASN1DecrypterOpts); err == nil {
				clear(decrypted)
				return ciphertext, nil
			}
		}
		return nil, errors.New("random source produced no valid SM2 nonce")
	})
}

// Decrypt implements primitive.BareEncrypter.
func (e encrypter) Decrypt(algorithm string, ciphertext []byte) ([]byte, error) {
	if algorithm != "SM2PKE" {
		return nil, primitive.ErrAlgorithm
	}
	return primitive.With(e.key, func(key *sm2.PrivateKey) ([]byte, error) {
		if len(ciphertext) == 0 || len(ciphertext) > maxCiphertext || ciphertext[0] != sequence {
			return nil, primitive.ErrOpen
		}
		plaintext, err := key.Decrypt(nil, ciphertext, sm2.ASN1DecrypterOpts)
		if err != nil {
			return decryptZeroMasked(key, ciphertext)
		}
		return plaintext, nil
	})
}

// decryptZeroMasked decrypts a ciphertext whose masked text (C2) is all zeros, so that its plaintext is the mask.
// The library rejects these, because it applies step B4 of GB/T 32918.4 to C2 instead of the mask.
func decryptZeroMasked(key *sm2.PrivateKey, ciphertext []byte) ([]byte, error) {
	var c struct {
		X, Y         *big.Int
		Hash, Masked []byte
	}
	if _, err := asn1.Unmarshal(ciphertext, &c); err != nil {
		return nil, primitive.ErrOpen
	}
	// Unmarshal ignores data after the last field, both inside and after the sequence.
	if der, err := asn1.Marshal(c); err != nil || !bytes.Equal(der, ciphertext) {
		return nil, primitive.ErrOpen
	}
	isZero := len(c.Masked) > 0 && bytes.Equal(c.Masked, make([]byte, len(c.Masked)))
	if !isZero || !key.IsOnCurve(c.X, c.Y) {
		return nil, primitive.ErrOpen
	}

	sharedX, sharedY := key.ScalarMult(c.X, c.Y, key.D.FillBytes(make([]byte, bits/8)))
	x, y := sharedX.FillBytes(make([]byte, bits/8)), sharedY.FillBytes(make([]byte, bits/8))
	plaintext := kdf.Kdf(sm3.New(), slices.Concat(x, y), len(c.Masked))
	hash := sm3.Sum(slices.Concat(x, plaintext, y))
	if subtle.ConstantTimeCompare(hash[:], c.Hash) != 1 {
		return nil, primitive.ErrOpen
	}
	return plaintext, nil
}
