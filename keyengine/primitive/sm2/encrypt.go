package sm2

import (
	"io"

	"github.com/emmansun/gmsm/sm2"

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
		return sm2.EncryptASN1(rand, &key.PublicKey, plaintext)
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
			return nil, primitive.ErrOpen
		}
		return plaintext, nil
	})
}
