// Package sm2 implements the key spec SM2 of the China Regions: signatures, encryption and ECDH on
// the curve of GB/T 32918.
//
// Signatures are a DER sequence of r and s, and use the default distinguishing identifier.
// Ciphertexts use the DER format of GM/T 0009, and all decryption failures return the same error.
// Shared secrets are the raw x-coordinate; the key exchange protocol of GB/T 32918.3 is not
// implemented. All types are safe for concurrent use.
package sm2

import (
	"encoding/asn1"
	"encoding/hex"
	"io"
	"math/big"

	"github.com/emmansun/gmsm/ecdh"
	"github.com/emmansun/gmsm/sm2"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider     = Provider{}
	_ primitive.PublicKeys   = Provider{}
	_ primitive.Signs        = Provider{}
	_ primitive.Agrees       = Provider{}
	_ primitive.EncryptsBare = Provider{}
)

// Provider implements primitive.Provider, PublicKeys, Signs, Agrees and EncryptsBare.
type Provider struct{}

// Providers returns the SM2 provider.
func Providers() []primitive.Provider { return []primitive.Provider{Provider{}} }

const bits = 256

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (Provider) Spec() string { return "SM2" }

// Generate creates new key material. It implements primitive.Provider.
func (Provider) Generate(rand io.Reader) (primitive.Material, error) { return curve().Generate(rand) }

// Import implements primitive.Provider. It takes PKCS #8 DER.
func (Provider) Import(raw []byte) (primitive.Material, error) { return curve().Import(raw) }

// PublicKey implements primitive.PublicKeys.
func (Provider) PublicKey(m primitive.Material) ([]byte, error) { return curve().PublicKey(m) }

// Agreement returns a key agreement primitive for the key material. It implements primitive.Agrees.
func (Provider) Agreement(m primitive.Material) (primitive.Agreement, error) {
	key, err := primitive.Prepare(m, parse)
	if err != nil {
		return nil, err
	}
	return agreement{key}, nil
}

type agreement struct {
	key primitive.Prepared[*ecdh.PrivateKey]
}

// Derive computes the secret shared with the peer's public key. It implements primitive.Agreement.
func (a agreement) Derive(peerSPKI []byte) ([]byte, error) {
	return primitive.With(a.key, func(key *ecdh.PrivateKey) ([]byte, error) {
		point, err := curve().ParseSPKI(peerSPKI)
		if err != nil {
			return nil, primitive.ErrPeer
		}
		peer, err := ecdh.P256().NewPublicKey(point)
		if err != nil {
			return nil, primitive.ErrPeer
		}
		secret, err := key.ECDH(peer)
		if err != nil {
			return nil, primitive.ErrPeer
		}
		return secret, nil
	})
}

func curve() primitive.EC {
	public := func(scalar []byte) ([]byte, error) {
		key, err := ecdh.P256().NewPrivateKey(scalar)
		if err != nil {
			return nil, err
		}
		if hex.EncodeToString(scalar) == orderMinusOne {
			return nil, primitive.ErrMaterial
		}
		return key.PublicKey().Bytes(), nil
	}
	return primitive.EC{Curve: asn1.ObjectIdentifier{1, 2, 156, 10197, 1, 301}, Bytes: bits / 8, Public: public}
}

// orderMinusOne is the scalar n-1. The library accepts it as a private key d, but SM2 signing
// divides by 1+d (GB/T 32918.2), which would be zero.
const orderMinusOne = "fffffffeffffffffffffffffffffffff7203df6b21c6052b53bbf40939d54122"

func parse(raw []byte) (*ecdh.PrivateKey, error) {
	scalar, err := curve().Parse(raw)
	if err != nil {
		return nil, err
	}
	defer clear(scalar)
	return ecdh.P256().NewPrivateKey(scalar)
}

// parseSM2 parses PKCS #8 into the library's key type for signing and encryption, which differs
// from its ECDH key type.
func parseSM2(raw []byte) (*sm2.PrivateKey, error) {
	key, err := parse(raw)
	if err != nil {
		return nil, err
	}
	point := key.PublicKey().Bytes()
	w := new(sm2.PrivateKey)
	w.Curve = sm2.P256()
	w.D = new(big.Int).SetBytes(key.Bytes())
	w.X, w.Y = new(big.Int).SetBytes(point[1:1+bits/8]), new(big.Int).SetBytes(point[1+bits/8:])
	return w, nil
}
