// Package secp256k1 implements the key spec ECC_SECG_P256K1: ECDSA with SHA-256 on the SEC 2 curve
// that cryptocurrencies use.
//
// Signatures are a DER sequence of r and s. As in AWS KMS, half of them have a high s, which
// blockchain clients must normalize. Verification accepts both forms. ECDH is not supported. All
// types are safe for concurrent use.
package secp256k1

import (
	"crypto"
	"encoding/asn1"
	"io"
	"math/big"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider   = Provider{}
	_ primitive.PublicKeys = Provider{}
	_ primitive.Signs      = Provider{}
)

// Provider implements primitive.Provider, PublicKeys and Signs.
type Provider struct{}

// Providers returns the secp256k1 provider.
func Providers() []primitive.Provider { return []primitive.Provider{Provider{}} }

const (
	bits      = 256
	algorithm = "ECDSA_SHA_256"
)

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (Provider) Spec() string { return "ECC_SECG_P256K1" }

// Generate creates new key material. It implements primitive.Provider.
func (Provider) Generate(rand io.Reader) (primitive.Material, error) { return curve().Generate(rand) }

// Import implements primitive.Provider. It takes PKCS #8 DER.
func (Provider) Import(raw []byte) (primitive.Material, error) { return curve().Import(raw) }

// PublicKey implements primitive.PublicKeys.
func (Provider) PublicKey(m primitive.Material) ([]byte, error) { return curve().PublicKey(m) }

// Signer returns a signer and verifier for the key material. It implements primitive.Signs.
func (Provider) Signer(m primitive.Material) (primitive.Signer, error) {
	key, err := primitive.Prepare(m, parse)
	if err != nil {
		return nil, err
	}
	return signer{key}, nil
}

type signer struct {
	key primitive.Prepared[*secp256k1.PrivateKey]
}

// Sign implements primitive.Signer. Signatures are randomized, as at AWS. The library signs only
// deterministically, so Sign derives the nonce itself, by RFC 6979 with random additional data
// (section 3.6). A weak random source therefore cannot reveal the key.
func (s signer) Sign(rand io.Reader, name, messageType string, message []byte) ([]byte, error) {
	digest, err := digest(name, messageType, message)
	if err != nil {
		return nil, err
	}
	var extra [32]byte
	if _, err := io.ReadFull(rand, extra[:]); err != nil {
		return nil, err
	}
	return primitive.With(s.key, func(key *secp256k1.PrivateKey) ([]byte, error) {
		scalar := key.Serialize()
		defer clear(scalar)
		for attempt := uint32(0); ; attempt++ {
			nonce := secp256k1.NonceRFC6979(scalar, digest, extra[:], nil, attempt)
			r, s := signWithNonce(key, nonce, digest)
			nonce.Zero()
			if !r.IsZero() && !s.IsZero() {
				return encodeSignature(r.Bytes(), s.Bytes())
			}
		}
	})
}

// signWithNonce computes r = (kG).x and s = (digest + r·key) / k modulo the curve order (SEC 1,
// section 4.1.3).
func signWithNonce(key *secp256k1.PrivateKey, k *secp256k1.ModNScalar, digest []byte) (r, s secp256k1.ModNScalar) {
	var point secp256k1.JacobianPoint
	secp256k1.ScalarBaseMultNonConst(k, &point)
	point.ToAffine()
	r.SetBytes(point.X.Bytes())

	var e, inverse secp256k1.ModNScalar
	e.SetByteSlice(digest)
	inverse.InverseValNonConst(k)
	defer inverse.Zero()
	s.Mul2(&key.Key, &r).Add(&e).Mul(&inverse)
	return r, s
}

// encodeSignature encodes r and s as DER. The library's encoder would normalize s to its low form.
func encodeSignature(r, s [bits / 8]byte) ([]byte, error) {
	return asn1.Marshal([]*big.Int{new(big.Int).SetBytes(r[:]), new(big.Int).SetBytes(s[:])})
}

// Verify implements primitive.Signer.
func (s signer) Verify(name, messageType string, message, signature []byte) error {
	digest, err := digest(name, messageType, message)
	if err != nil {
		return err
	}
	return s.key.Use(func(key *secp256k1.PrivateKey) error {
		parsed, err := ecdsa.ParseDERSignature(signature)
		if err != nil || !parsed.Verify(digest, key.PubKey()) {
			return primitive.ErrSignature
		}
		return nil
	})
}

func digest(name, messageType string, message []byte) ([]byte, error) {
	if name != algorithm {
		return nil, primitive.ErrAlgorithm
	}
	return primitive.DigestOf(crypto.SHA256, messageType, message)
}

func curve() primitive.EC {
	public := func(scalar []byte) ([]byte, error) {
		key, err := private(scalar)
		if err != nil {
			return nil, err
		}
		defer key.Zero()
		return key.PubKey().SerializeUncompressed(), nil
	}
	return primitive.EC{Curve: asn1.ObjectIdentifier{1, 3, 132, 0, 10}, Bytes: bits / 8, Public: public}
}

func parse(raw []byte) (*secp256k1.PrivateKey, error) {
	scalar, err := curve().Parse(raw)
	if err != nil {
		return nil, err
	}
	defer clear(scalar)
	return private(scalar)
}

// private converts a scalar to a private key. It rejects zero and values at or above the curve
// order, which the library would silently reduce.
func private(scalar []byte) (*secp256k1.PrivateKey, error) {
	var s secp256k1.ModNScalar
	if len(scalar) != bits/8 || s.SetByteSlice(scalar) || s.IsZero() {
		return nil, primitive.ErrMaterial
	}
	return secp256k1.NewPrivateKey(&s), nil
}
