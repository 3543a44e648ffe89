// Package rsa implements the key specs RSA_2048, RSA_3072 and RSA_4096: OAEP encryption, and PSS
// and PKCS #1 v1.5 signatures (RFC 8017).
//
// Keys have two primes and a canonical PKCS #8 encoding, so equal keys have equal key material
// regardless of origin. OAEP uses an empty label, MGF1 uses the algorithm's hash, and the PSS salt
// is as long as the hash. All decryption failures return the same error.
//
// Generate can take seconds, so a [Pool] generates keys in advance. It uses the process's random
// source, because the standard library ignores the caller's. All types are safe for concurrent use.
package rsa

import (
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"io"
	"strconv"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider     = Provider{}
	_ primitive.PublicKeys   = Provider{}
	_ primitive.Signs        = Provider{}
	_ primitive.EncryptsBare = Provider{}
)

// Provider implements primitive.Provider, PublicKeys, Signs and EncryptsBare.
type Provider struct {
	Bits int // modulus size: 2048, 3072 or 4096
}

// Providers returns a provider for each RSA key size.
func Providers() []primitive.Provider {
	return []primitive.Provider{Provider{2048}, Provider{3072}, Provider{4096}}
}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (p Provider) Spec() string { return "RSA_" + strconv.Itoa(p.Bits) }

// Generate implements primitive.Provider. It ignores rand.
func (p Provider) Generate(rand io.Reader) (primitive.Material, error) {
	key, err := rsa.GenerateKey(rand, p.Bits)
	if err != nil {
		return primitive.Material{}, fmt.Errorf("generate %s: %w", p.Spec(), err)
	}
	return material(key)
}

// OwnSource tells the conformance suite that Generate ignores the caller's random source.
func (p Provider) OwnSource() {}

// Import implements primitive.Provider. It takes PKCS #8 DER with two primes and a public exponent
// of at least 65537 (FIPS 186-5, section A.1.1).
func (p Provider) Import(raw []byte) (primitive.Material, error) {
	key, err := p.parse(raw)
	if err != nil || !hasPrimeFactors(key) {
		return primitive.Material{}, primitive.ErrMaterial
	}
	return material(key)
}

// PublicKey implements primitive.PublicKeys.
func (p Provider) PublicKey(m primitive.Material) ([]byte, error) {
	return primitive.EncodePublicKey(m, p.parse, func(key *rsa.PrivateKey) ([]byte, error) {
		return x509.MarshalPKIXPublicKey(&key.PublicKey)
	})
}
