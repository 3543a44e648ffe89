package ecdsa

import (
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/x509"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// maxSPKI is the size limit of a peer's public key in bytes. A P-521 key needs 158.
const maxSPKI = 512

// Agreement returns a key agreement primitive for the key material. It implements primitive.Agrees.
func (p Provider) Agreement(m primitive.Material) (primitive.Agreement, error) {
	key, err := primitive.Prepare(m, func(raw []byte) (*ecdh.PrivateKey, error) {
		key, err := p.parse(raw)
		if err != nil {
			return nil, err
		}
		return key.ECDH()
	})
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
		peer, err := parsePeer(peerSPKI)
		if err != nil {
			return nil, primitive.ErrPeer
		}
		secret, err := key.ECDH(peer)
		if err != nil { // the peer's key is on a different curve
			return nil, primitive.ErrPeer
		}
		return secret, nil
	})
}

// parsePeer parses an ECDH peer's public key. crypto/x509 checks that the point is on its curve.
func parsePeer(spki []byte) (*ecdh.PublicKey, error) {
	if len(spki) > maxSPKI {
		return nil, primitive.ErrPeer
	}
	parsed, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(*ecdsa.PublicKey)
	if !ok {
		return nil, primitive.ErrPeer
	}
	return key.ECDH()
}
