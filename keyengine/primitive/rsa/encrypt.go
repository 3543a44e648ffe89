package rsa

import (
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"hash"
	"io"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// BareEncrypter returns an asymmetric cipher for the key material. It implements
// primitive.EncryptsBare.
func (p Provider) BareEncrypter(m primitive.Material) (primitive.BareEncrypter, error) {
	key, err := primitive.Prepare(m, p.parse)
	if err != nil {
		return nil, err
	}
	return encrypter{key}, nil
}

type encrypter struct {
	key primitive.Prepared[*rsa.PrivateKey]
}

// Encrypt implements primitive.BareEncrypter.
func (e encrypter) Encrypt(rand io.Reader, algorithm string, plaintext []byte) ([]byte, error) {
	h, ok := oaep(algorithm)
	if !ok {
		return nil, primitive.ErrAlgorithm
	}
	return primitive.With(e.key, func(key *rsa.PrivateKey) ([]byte, error) {
		ciphertext, err := rsa.EncryptOAEP(h(), rand, &key.PublicKey, plaintext, nil)
		if errors.Is(err, rsa.ErrMessageTooLong) {
			return nil, primitive.ErrInput
		}
		return ciphertext, err
	})
}

// Decrypt implements primitive.BareEncrypter.
func (e encrypter) Decrypt(algorithm string, ciphertext []byte) ([]byte, error) {
	h, ok := oaep(algorithm)
	if !ok {
		return nil, primitive.ErrAlgorithm
	}
	return primitive.With(e.key, func(key *rsa.PrivateKey) ([]byte, error) {
		if len(ciphertext) != key.Size() {
			return nil, primitive.ErrOpen
		}
		plaintext, err := rsa.DecryptOAEP(h(), nil, key, ciphertext, nil)
		if err != nil {
			return nil, primitive.ErrOpen
		}
		return plaintext, nil
	})
}

// oaep returns the hash function of an OAEP algorithm. SHA-1 is safe here because OAEP does not
// rely on collision resistance.
func oaep(algorithm string) (func() hash.Hash, bool) {
	switch algorithm {
	case "RSAES_OAEP_SHA_1":
		return sha1.New, true
	case "RSAES_OAEP_SHA_256":
		return sha256.New, true
	}
	return nil, false
}
