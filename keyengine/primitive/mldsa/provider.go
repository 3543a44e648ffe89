// Package mldsa implements the key specs ML_DSA_44, ML_DSA_65 and ML_DSA_87: the post-quantum
// signatures of FIPS 204.
//
// It uses pure ML-DSA with an empty context string. The input is either a message or its
// representative mu, which a client can compute from the public key and a message of any length;
// the signatures are interchangeable. Key material is seed-only PKCS #8 (RFC 9881). Signing is
// hedged with the process's random source and ignores the caller's. All types are safe for
// concurrent use.
package mldsa

import (
	"fmt"
	"io"
	"strconv"

	"filippo.io/mldsa"
	"filippo.io/mldsa/x509"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider   = Provider{}
	_ primitive.PublicKeys = Provider{}
	_ primitive.Signs      = Provider{}
)

// Provider implements primitive.Provider, PublicKeys and Signs.
type Provider struct {
	Set int // parameter set: 44, 65 or 87
}

// Providers returns a provider for each ML-DSA parameter set.
func Providers() []primitive.Provider {
	return []primitive.Provider{Provider{44}, Provider{65}, Provider{87}}
}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (p Provider) Spec() string { return "ML_DSA_" + strconv.Itoa(p.Set) }

// Generate creates new key material. It implements primitive.Provider.
func (p Provider) Generate(rand io.Reader) (primitive.Material, error) {
	seed := make([]byte, mldsa.PrivateKeySize)
	defer clear(seed)
	if _, err := io.ReadFull(rand, seed); err != nil {
		return primitive.Material{}, fmt.Errorf("read randomness: %w", err)
	}
	key, err := mldsa.NewPrivateKey(p.parameters(), seed)
	if err != nil {
		return primitive.Material{}, fmt.Errorf("generate %s: %w", p.Spec(), err)
	}
	return material(key)
}

// Import implements primitive.Provider. It accepts only seed-only PKCS #8 DER: the seed cannot be
// recovered from an expanded key, and a key with both forms could be inconsistent.
func (p Provider) Import(raw []byte) (primitive.Material, error) {
	key, err := p.parse(raw)
	if err != nil {
		return primitive.Material{}, err
	}
	return material(key)
}

// PublicKey implements primitive.PublicKeys.
func (p Provider) PublicKey(m primitive.Material) ([]byte, error) {
	return primitive.EncodePublicKey(m, p.parse, func(key *mldsa.PrivateKey) ([]byte, error) {
		return x509.MarshalPKIXPublicKey(key.PublicKey())
	})
}

func (p Provider) parse(raw []byte) (*mldsa.PrivateKey, error) {
	if !primitive.IsSingleDER(raw) {
		return nil, primitive.ErrMaterial
	}
	parsed, err := x509.ParsePKCS8PrivateKey(raw)
	if err != nil {
		return nil, primitive.ErrMaterial
	}
	key, ok := parsed.(*mldsa.PrivateKey)
	if !ok || key.PublicKey().Parameters() != p.parameters() {
		return nil, primitive.ErrMaterial
	}
	return key, nil
}

func material(key *mldsa.PrivateKey) (primitive.Material, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return primitive.Material{}, primitive.ErrMaterial
	}
	defer clear(der)
	return primitive.NewMaterial(der), nil
}

func (p Provider) parameters() mldsa.Parameters {
	switch p.Set {
	case 44:
		return mldsa.MLDSA44()
	case 65:
		return mldsa.MLDSA65()
	}
	return mldsa.MLDSA87()
}
