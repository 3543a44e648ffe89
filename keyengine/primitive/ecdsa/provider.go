// Package ecdsa implements the key specs ECC_NIST_P256, ECC_NIST_P384 and ECC_NIST_P521: ECDSA
// (FIPS 186-5) and ECDH (NIST SP 800-56A).
//
// Signatures are a DER sequence of r and s, and verification accepts both low and high s. Shared
// secrets are the raw x-coordinate; these curves have cofactor 1. Signing uses the process's random
// source, because the standard library ignores the caller's. All types are safe for concurrent use.
package ecdsa

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"io"
	"strconv"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider   = Provider{}
	_ primitive.PublicKeys = Provider{}
	_ primitive.Signs      = Provider{}
	_ primitive.Agrees     = Provider{}
)

// Provider implements primitive.Provider, PublicKeys, Signs and Agrees.
type Provider struct {
	Bits int // curve size: 256, 384 or 521
}

// Providers returns a provider for each NIST curve.
func Providers() []primitive.Provider {
	return []primitive.Provider{Provider{256}, Provider{384}, Provider{521}}
}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (p Provider) Spec() string { return "ECC_NIST_P" + strconv.Itoa(p.Bits) }

// Generate creates new key material. It implements primitive.Provider.
func (p Provider) Generate(rand io.Reader) (m primitive.Material, err error) {
	err = primitive.Scalar(rand, p.Bits, func(scalar []byte) error {
		key, err := ecdsa.ParseRawPrivateKey(p.curve(), scalar)
		if err != nil {
			return err
		}
		m, err = primitive.MarshalPKCS8(key)
		return err
	})
	return m, err
}

// Import implements primitive.Provider. It accepts PKCS #8 DER with or without the public key,
// which it recomputes.
func (p Provider) Import(raw []byte) (primitive.Material, error) {
	key, err := p.parse(raw)
	if err != nil {
		return primitive.Material{}, primitive.ErrMaterial
	}
	return primitive.MarshalPKCS8(key)
}

// PublicKey implements primitive.PublicKeys.
func (p Provider) PublicKey(m primitive.Material) ([]byte, error) {
	return primitive.EncodePublicKey(m, p.parse, func(key *ecdsa.PrivateKey) ([]byte, error) {
		return x509.MarshalPKIXPublicKey(&key.PublicKey)
	})
}

func (p Provider) parse(raw []byte) (*ecdsa.PrivateKey, error) {
	key, err := primitive.ParsePKCS8[*ecdsa.PrivateKey](raw)
	if err != nil || key.Curve != p.curve() {
		return nil, primitive.ErrMaterial
	}
	return key, nil
}

func (p Provider) curve() elliptic.Curve {
	switch p.Bits {
	case 256:
		return elliptic.P256()
	case 384:
		return elliptic.P384()
	}
	return elliptic.P521()
}
