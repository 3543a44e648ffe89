// Package attestationtest creates attestation documents and decrypts the responses to them, for
// tests.
//
// An [Authority] imitates a hypervisor's certificate chain and issues valid or deliberately invalid
// documents. An [Enclave] is the attested party and holds an RSA key. Functions panic on unexpected
// errors.
//
//	ca, enclave := attestationtest.NewAuthority(now), attestationtest.NewEnclave()
//	document := ca.Document(enclave, now)
//	plaintext, err := enclave.Open(ciphertextForRecipient)
package attestationtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Validity is the lifetime of an Authority's certificates, which starts an hour before the
// Authority is created.
const Validity = 4 * time.Hour

// Authority issues attestation documents under a root, an intermediate and a leaf certificate.
type Authority struct {
	root, intermediate, leaf *x509.Certificate
	key                      *ecdsa.PrivateKey // private key of the leaf certificate
}

// Certificates is a hook that edits an Authority's certificate templates before they are signed.
type Certificates func(root, intermediate, leaf *x509.Certificate)

// NewAuthority returns an authority whose certificates are valid at the time now.
func NewAuthority(now time.Time, change ...Certificates) *Authority {
	return newAuthority(now, elliptic.P384(), change)
}

// NewAuthorityOn is like NewAuthority, but creates the signing key on the given curve instead of
// P-384.
func NewAuthorityOn(now time.Time, curve elliptic.Curve) *Authority {
	return newAuthority(now, curve, nil)
}

func newAuthority(now time.Time, curve elliptic.Curve, change []Certificates) *Authority {
	template := func(serial int64, name string, ca bool) *x509.Certificate {
		c := &x509.Certificate{
			SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name, Organization: []string{"Test"}},
			NotBefore: now.Add(-time.Hour), NotAfter: now.Add(Validity - time.Hour),
			BasicConstraintsValid: true, IsCA: ca, KeyUsage: x509.KeyUsageDigitalSignature,
		}
		if ca {
			c.KeyUsage = x509.KeyUsageCertSign
		}
		return c
	}
	root := template(1, "test.nitro-enclaves", true)
	intermediate := template(2, "zone.test.nitro-enclaves", true)
	leaf := template(3, "i-0123.test.nitro-enclaves", false)
	for _, f := range change {
		f(root, intermediate, leaf)
	}
	keys := []*ecdsa.PrivateKey{newKey(elliptic.P384()), newKey(elliptic.P384()), newKey(curve)}
	a := &Authority{key: keys[2]}
	a.root = issue(root, root, keys[0], keys[0])
	a.intermediate = issue(intermediate, a.root, keys[1], keys[0])
	a.leaf = issue(leaf, a.intermediate, keys[2], keys[1])
	return a
}

func newKey(curve elliptic.Curve) *ecdsa.PrivateKey {
	return must(ecdsa.GenerateKey(curve, rand.Reader))
}

func issue(c, issuer *x509.Certificate, key, issuerKey *ecdsa.PrivateKey) *x509.Certificate {
	der := must(x509.CreateCertificate(rand.Reader, c, issuer, &key.PublicKey, issuerKey))
	return must(x509.ParseCertificate(der))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Root returns the PEM-encoded root certificate.
func (a *Authority) Root() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.root.Raw})
}

// Leaf returns the PEM-encoded signing certificate, which is not a CA.
func (a *Authority) Leaf() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.leaf.Raw})
}

// Payload holds the fields of an attestation document by CBOR key.
type Payload map[string]any

// Payload returns a valid document payload for the enclave with the given timestamp.
func (a *Authority) Payload(e *Enclave, at time.Time) Payload {
	return Payload{
		"module_id": "i-0123456789abcdef0-enc0123456789abcdef", "digest": "SHA384", "timestamp": uint64(at.UnixMilli()),
		"pcrs":        map[uint64][]byte{0: make([]byte, 48), 1: make([]byte, 48), 2: make([]byte, 48)},
		"certificate": a.leaf.Raw, "cabundle": [][]byte{a.root.Raw, a.intermediate.Raw},
		"public_key": e.PublicKey(), "user_data": nil, "nonce": nil,
	}
}

// Document returns a signed attestation document for the enclave with the given timestamp. The
// change functions edit the payload before signing.
func (a *Authority) Document(e *Enclave, at time.Time, change ...func(Payload)) []byte {
	p := a.Payload(e, at)
	for _, f := range change {
		f(p)
	}
	return a.Sign(must(cbor.Marshal(map[string]any(p))))
}

// Sign wraps arbitrary payload bytes in a signed COSE_Sign1.
func (a *Authority) Sign(payload []byte) []byte {
	protected := []byte{0xa1, 0x01, 0x38, 0x22} // {1: -35}: algorithm ES384
	signed := must(cbor.Marshal([]any{"Signature1", protected, []byte{}, payload}))
	digest := sha512.Sum384(signed)
	r, s, err := ecdsa.Sign(rand.Reader, a.key, digest[:])
	if err != nil {
		panic(err)
	}
	signature := make([]byte, 96)
	r.FillBytes(signature[:48])
	s.FillBytes(signature[48:])
	return must(cbor.Marshal([]any{protected, map[int]int{}, payload, signature}))
}
