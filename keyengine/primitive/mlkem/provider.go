// Package mlkem implements the key specs ML_KEM_512, ML_KEM_768 and ML_KEM_1024: the post-quantum
// key encapsulation of FIPS 203.
//
// Key material is seed-only PKCS #8 (RFC 9935), and public keys are SubjectPublicKeyInfo. The
// standard library lacks ML-KEM-512, so all three parameter sets use Cloudflare's CIRCL; tests
// compare the other two with the standard library. All types are safe for concurrent use.
package mlkem

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"io"
	"strconv"

	"github.com/cloudflare/circl/kem"
	"github.com/cloudflare/circl/kem/mlkem/mlkem1024"
	"github.com/cloudflare/circl/kem/mlkem/mlkem512"
	"github.com/cloudflare/circl/kem/mlkem/mlkem768"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

var (
	_ primitive.Provider     = Provider{}
	_ primitive.PublicKeys   = Provider{}
	_ primitive.Encapsulates = Provider{}
)

// Provider implements primitive.Provider, PublicKeys and Encapsulates.
type Provider struct {
	Set int // parameter set: 512, 768 or 1024
}

// Providers returns a provider for each ML-KEM parameter set.
func Providers() []primitive.Provider {
	return []primitive.Provider{Provider{512}, Provider{768}, Provider{1024}}
}

// Spec returns the name of the KMS key spec. It implements primitive.Provider.
func (p Provider) Spec() string { return "ML_KEM_" + strconv.Itoa(p.Set) }

func (p Provider) scheme() kem.Scheme {
	switch p.Set {
	case 512:
		return mlkem512.Scheme()
	case 768:
		return mlkem768.Scheme()
	}
	return mlkem1024.Scheme()
}

// algorithm returns the parameter set's algorithm identifier, such as id-alg-ml-kem-512.
func (p Provider) algorithm() pkix.AlgorithmIdentifier {
	last := map[int]int{512: 1, 768: 2, 1024: 3}[p.Set]
	return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 4, last}}
}

// seedBytes is the length of the private seed, d followed by z (FIPS 203, algorithm 16).
const seedBytes = 64

// pkcs8Prefix returns the fixed DER bytes that precede the seed in a PKCS #8 key.
func (p Provider) pkcs8Prefix() []byte {
	der, err := asn1.Marshal(struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       []byte
	}{0, p.algorithm(), append([]byte{0x80, seedBytes}, make([]byte, seedBytes)...)})
	if err != nil {
		panic(err) // cannot fail for constant input
	}
	return der[:len(der)-seedBytes]
}

// Generate creates new key material. It implements primitive.Provider.
func (p Provider) Generate(rand io.Reader) (primitive.Material, error) {
	seed := make([]byte, seedBytes)
	defer clear(seed)
	if _, err := io.ReadFull(rand, seed); err != nil {
		return primitive.Material{}, fmt.Errorf("read randomness: %w", err)
	}
	return p.material(seed), nil
}

func (p Provider) material(seed []byte) primitive.Material {
	der := append(p.pkcs8Prefix(), seed...)
	defer clear(der)
	return primitive.NewMaterial(der)
}

// Import implements primitive.Provider. It accepts only seed-only PKCS #8, because the seed cannot
// be recovered from an expanded key.
func (p Provider) Import(raw []byte) (primitive.Material, error) {
	seed, err := p.seed(raw)
	if err != nil {
		return primitive.Material{}, err
	}
	return p.material(seed), nil
}

// seed extracts the seed from a PKCS #8 DER key, or returns ErrMaterial.
func (p Provider) seed(raw []byte) ([]byte, error) {
	seed, ok := bytes.CutPrefix(raw, p.pkcs8Prefix())
	if !ok || len(seed) != seedBytes {
		return nil, primitive.ErrMaterial
	}
	return seed, nil
}

type keyPair struct {
	public  kem.PublicKey
	private kem.PrivateKey
}

func (p Provider) parse(raw []byte) (keyPair, error) {
	seed, err := p.seed(raw)
	if err != nil {
		return keyPair{}, err
	}
	public, private := p.scheme().DeriveKeyPair(seed)
	return keyPair{public, private}, nil
}

// PublicKey implements primitive.PublicKeys.
func (p Provider) PublicKey(m primitive.Material) ([]byte, error) {
	return primitive.EncodePublicKey(m, p.parse, func(key keyPair) ([]byte, error) {
		public, err := key.public.MarshalBinary()
		if err != nil {
			return nil, err
		}
		return asn1.Marshal(struct {
			Algorithm pkix.AlgorithmIdentifier
			Key       asn1.BitString
		}{p.algorithm(), asn1.BitString{Bytes: public, BitLength: 8 * len(public)}})
	})
}

// KEM returns a key encapsulation mechanism for the key material. It implements
// primitive.Encapsulates.
func (p Provider) KEM(m primitive.Material) (primitive.KEM, error) {
	key, err := primitive.Prepare(m, p.parse)
	if err != nil {
		return nil, err
	}
	return prepared{key, p.scheme()}, nil
}

type prepared struct {
	key    primitive.Prepared[keyPair]
	scheme kem.Scheme
}

// Encapsulate implements primitive.KEM.
func (p prepared) Encapsulate(rand io.Reader) (secret, ciphertext []byte, err error) {
	seed := make([]byte, p.scheme.EncapsulationSeedSize())
	defer clear(seed)
	if _, err := io.ReadFull(rand, seed); err != nil {
		return nil, nil, fmt.Errorf("read randomness: %w", err)
	}
	err = p.key.Use(func(key keyPair) (err error) {
		ciphertext, secret, err = p.scheme.EncapsulateDeterministically(key.public, seed)
		return err
	})
	return secret, ciphertext, err
}

// Decapsulate implements primitive.KEM.
func (p prepared) Decapsulate(ciphertext []byte) ([]byte, error) {
	if len(ciphertext) != p.scheme.CiphertextSize() {
		return nil, primitive.ErrOpen
	}
	return primitive.With(p.key, func(key keyPair) ([]byte, error) {
		return p.scheme.Decapsulate(key.private, ciphertext)
	})
}
