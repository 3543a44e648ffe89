// Package hmac implements the key specs HMAC_224 to HMAC_512: HMAC (RFC 2104) with SHA-2.
//
// Generated keys are as long as the hash output. Messages are not prehashed, MACs are never
// truncated, and verification is constant-time. All types are safe for concurrent use.
package hmac

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"io"
	"strconv"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider = Provider{}
	_ primitive.MACs     = Provider{}
)

// Provider implements primitive.Provider and primitive.MACs.
type Provider struct {
	Bits int // hash output size: 224, 256, 384 or 512
}

// Providers returns a provider for each HMAC key spec.
func Providers() []primitive.Provider {
	return []primitive.Provider{Provider{224}, Provider{256}, Provider{384}, Provider{512}}
}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (p Provider) Spec() string { return "HMAC_" + strconv.Itoa(p.Bits) }

// Generate creates new key material. It implements primitive.Provider.
func (p Provider) Generate(rand io.Reader) (primitive.Material, error) {
	return primitive.ReadMaterial(rand, p.Bits/8)
}

// Import parses imported key material. It implements primitive.Provider.
func (p Provider) Import(raw []byte) (primitive.Material, error) {
	if !p.validKeySize(len(raw)) {
		return primitive.Material{}, primitive.ErrMaterial
	}
	return primitive.NewMaterial(raw), nil
}

// MAC returns a MAC generator and verifier for the key material. It implements primitive.MACs.
func (p Provider) MAC(m primitive.Material) (primitive.MAC, error) {
	if !p.validKeySize(m.Len()) {
		return nil, primitive.ErrMaterial
	}
	return mac{algorithm: "HMAC_SHA_" + strconv.Itoa(p.Bits), hash: p.hash(), material: m}, nil
}

// validKeySize reports whether a key length is allowed. Imported keys may be longer than generated
// ones.
func (p Provider) validKeySize(bytes int) bool { return p.Bits/8 <= bytes && bytes <= 128 }

func (p Provider) hash() func() hash.Hash {
	switch p.Bits {
	case 224:
		return sha256.New224
	case 256:
		return sha256.New
	case 384:
		return sha512.New384
	}
	return sha512.New
}

type mac struct {
	algorithm string
	hash      func() hash.Hash
	material  primitive.Material
}

// Generate computes the MAC of a message. It implements primitive.MAC.
func (m mac) Generate(algorithm string, message []byte) (code []byte, err error) {
	if algorithm != m.algorithm {
		return nil, primitive.ErrAlgorithm
	}
	err = m.material.Use(func(key []byte) error {
		h := hmac.New(m.hash, key)
		h.Write(message)
		code = h.Sum(nil)
		return nil
	})
	return code, err
}

// Verify implements primitive.MAC.
func (m mac) Verify(algorithm string, message, code []byte) error {
	want, err := m.Generate(algorithm, message)
	if err != nil {
		return err
	}
	if !hmac.Equal(want, code) {
		return primitive.ErrMAC
	}
	return nil
}
