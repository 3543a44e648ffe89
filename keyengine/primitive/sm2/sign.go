package sm2

import (
	"crypto/ecdsa"
	"io"

	"github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/sm3"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// identifier is SM2's default distinguishing identifier (signer ID).
const identifier = "1234567812345678"

// Signer returns a signer and verifier for the key material. It implements primitive.Signs.
func (Provider) Signer(m primitive.Material) (primitive.Signer, error) {
	key, err := primitive.Prepare(m, parseSM2)
	if err != nil {
		return nil, err
	}
	return signer{key}, nil
}

type signer struct {
	key primitive.Prepared[*sm2.PrivateKey]
}

// Sign implements primitive.Signer.
func (s signer) Sign(rand io.Reader, algorithm, messageType string, message []byte) ([]byte, error) {
	if err := check(algorithm, messageType, message); err != nil {
		return nil, err
	}
	return primitive.With(s.key, func(key *sm2.PrivateKey) ([]byte, error) {
		digest, err := digest(&key.PublicKey, messageType, message)
		if err != nil {
			return nil, err
		}
		return sm2.SignASN1(rand, key, digest, nil)
	})
}

// Verify implements primitive.Signer.
func (s signer) Verify(algorithm, messageType string, message, signature []byte) error {
	if err := check(algorithm, messageType, message); err != nil {
		return err
	}
	return s.key.Use(func(key *sm2.PrivateKey) error {
		digest, err := digest(&key.PublicKey, messageType, message)
		if err != nil {
			return err
		}
		if !sm2.VerifyASN1(&key.PublicKey, digest, signature) {
			return primitive.ErrSignature
		}
		return nil
	})
}

func check(algorithm, messageType string, message []byte) error {
	switch {
	case algorithm != "SM2DSA":
		return primitive.ErrAlgorithm
	case messageType == primitive.Raw, messageType == primitive.Digest && len(message) == sm3.Size:
		return nil
	}
	return primitive.ErrInput
}

// digest returns the SM3 digest to sign. For a raw message it also covers Z_A, a hash of the
// signer's ID and public key (GB/T 32918.2, section 5.5).
func digest(key *ecdsa.PublicKey, messageType string, message []byte) ([]byte, error) {
	if messageType == primitive.Digest {
		return message, nil
	}
	za, err := sm2.CalculateZA(key, []byte(identifier))
	if err != nil {
		return nil, err
	}
	h := sm3.New()
	h.Write(za)
	h.Write(message)
	return h.Sum(nil), nil
}
