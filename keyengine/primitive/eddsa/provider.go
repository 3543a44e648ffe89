// Package eddsa implements the key spec ECC_NIST_EDWARDS25519: Ed25519 and Ed25519ph (FIPS 186-5, RFC 8032).
//
// Signatures are deterministic and 64 bytes long. As in AWS KMS, Ed25519ph hashes a message of type DIGEST
// again, but not one of type PRE_HASH. All types are safe for concurrent use.
package eddsa

import (
	"crypto"
	"crypto/ed25519"
	"crypto/sha512"
	"crypto/x509"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider   = Provider{}
	_ primitive.PublicKeys = Provider{}
	_ primitive.Signs      = Provider{}
)

// Provider implements primitive.Provider, PublicKeys and Signs.
type Provider struct{}

// Providers returns the Ed25519 provider.
func Providers() []primitive.Provider { return []primitive.Provider{Provider{}} }

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (Provider) Spec() string { return "ECC_NIST_EDWARDS25519" }

// Generate creates new key material. It implements primitive.Provider.
func (Provider) Generate(rand io.Reader) (primitive.Material, error) {
	seed := make([]byte, ed25519.SeedSize)
	defer clear(seed)
	if _, err := io.ReadFull(rand, seed); err != nil {
		return primitive.Material{}, fmt.Errorf("read randomness: %w", err)
	}
	return primitive.MarshalPKCS8(ed25519.NewKeyFromSeed(seed))
}

// Import implements primitive.Provider. It takes PKCS #8 DER (RFC 8410).
func (Provider) Import(raw []byte) (primitive.Material, error) {
	key, err := primitive.ParsePKCS8[ed25519.PrivateKey](raw)
	if err != nil {
		return primitive.Material{}, err
	}
	return primitive.MarshalPKCS8(key)
}

// PublicKey implements primitive.PublicKeys.
func (Provider) PublicKey(m primitive.Material) ([]byte, error) {
	marshal := func(key ed25519.PrivateKey) ([]byte, error) { return x509.MarshalPKIXPublicKey(key.Public()) }
	return primitive.EncodePublicKey(m, primitive.ParsePKCS8[ed25519.PrivateKey], marshal)
}

// Signer returns a signer and verifier for the key material. It implements primitive.Signs.
func (Provider) Signer(m primitive.Material) (primitive.Signer, error) {
	key, err := primitive.Prepare(m, primitive.ParsePKCS8[ed25519.PrivateKey])
	if err != nil {
		return nil, err
	}
	return signer{key}, nil
}

type signer struct {
	key primitive.Prepared[ed25519.PrivateKey]
}

// Sign implements primitive.Signer. It needs no randomness.
func (s signer) Sign(_ io.Reader, algorithm, messageType string, message []byte) ([]byte, error) {
	input, options, err := prepare(algorithm, messageType, message)
	if err != nil {
		return nil, err
	}
	return primitive.With(s.key, func(key ed25519.PrivateKey) ([]byte, error) { return key.Sign(nil, input, options) })
}

// Verify implements primitive.Signer.
func (s signer) Verify(algorithm, messageType string, message, signature []byte) error {
	input, options, err := prepare(algorithm, messageType, message)
	if err != nil {
		return err
	}
	return s.key.Use(func(key ed25519.PrivateKey) error {
		if ed25519.VerifyWithOptions(key.Public().(ed25519.PublicKey), input, signature, options) != nil {
			return primitive.ErrSignature
		}
		return nil
	})
}

// prepare returns the input and options for crypto/ed25519. For Ed25519ph, the input is the SHA-512
// prehash of the message.
func prepare(algorithm, messageType string, message []byte) ([]byte, *ed25519.Options, error) {
	switch algorithm {
	case "ED25519_SHA_512":
		if messageType == primitive.Raw {
			return message, &ed25519.Options{}, nil
		}
	case "ED25519_PH_SHA_512":
		isDigest := len(message) == sha512.Size
		if messageType == primitive.PreHash && isDigest {
			return message, &ed25519.Options{Hash: crypto.SHA512}, nil
		}
		if messageType == primitive.Raw || (messageType == primitive.Digest && isDigest) {
			prehash := sha512.Sum512(message)
			return prehash[:], &ed25519.Options{Hash: crypto.SHA512}, nil
		}
	default:
		return nil, nil, primitive.ErrAlgorithm
	}
	return nil, nil, primitive.ErrInput
}
