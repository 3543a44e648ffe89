package attestation

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha512"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"

	"github.com/meridian-kms/meridian/internal/textfile"
)

// maxClockSkew is how far a document's timestamp may be ahead of the verifier's clock.
const maxClockSkew = 5 * time.Minute

// Accepted sizes of a recipient's RSA key, in bits.
const (
	minRSA = 2048
	maxRSA = 4096
)

// Errors returned by Verify and Recipient.
var (
	// ErrUntrusted reports that the document does not chain to a trusted root or is not valid at
	// the given time.
	ErrUntrusted = errors.New("the attestation document is not trusted")
	// ErrSignature reports that the document's signature does not verify against its certificate.
	ErrSignature = errors.New("the attestation document has an invalid signature")
	// ErrNoKey reports that the document has no public key usable for encryption.
	ErrNoKey = errors.New("the attestation document has no usable public key")
)

// Roots is a set of trusted root certificates.
type Roots struct {
	pool  *x509.CertPool
	count int
}

// MaxRootsBytes is the size limit of a file of root certificates.
const MaxRootsBytes = 1 << 20

// ParseRoots parses one or more PEM-encoded CA certificates. Text before a certificate is ignored.
// Text after the last one is an error, because it may be a truncated certificate.
func ParseRoots(file []byte) (*Roots, error) {
	text, err := textfile.Decode(file)
	if err != nil {
		return nil, fmt.Errorf("not a PEM file: %w", err)
	}
	r := &Roots{pool: x509.NewCertPool()}
	for rest := bytes.TrimSpace([]byte(text)); len(rest) > 0; rest = bytes.TrimSpace(rest) {
		block, after := pem.Decode(rest)
		if block == nil || block.Type != "CERTIFICATE" {
			return nil, fmt.Errorf("unexpected data after %d certificates: want only PEM CERTIFICATE blocks", r.count)
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", r.count+1, err)
		}
		if !c.IsCA {
			return nil, fmt.Errorf("certificate %d (%s) is not a CA certificate", r.count+1, c.Subject)
		}
		r.pool.AddCert(c)
		r.count++
		rest = after
	}
	if r.count == 0 {
		return nil, errors.New("no certificate")
	}
	return r, nil
}

// Len returns the number of roots, or 0 if r is nil.
func (r *Roots) Len() int {
	if r == nil {
		return 0
	}
	return r.count
}

// Verify checks that the document is signed by a certificate that chains to one of the roots and is
// valid at time now. Errors wrap ErrUntrusted or ErrSignature.
func (d *Document) Verify(roots *Roots, now time.Time) error {
	if roots.Len() == 0 {
		return fmt.Errorf("%w: no trusted root certificates are configured", ErrUntrusted)
	}
	signer, err := x509.ParseCertificate(d.certificate)
	if err != nil {
		return fmt.Errorf("%w: certificate: %w", ErrUntrusted, err)
	}
	intermediate := x509.NewCertPool()
	for i, der := range d.bundle {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("%w: cabundle, certificate %d: %w", ErrUntrusted, i, err)
		}
		intermediate.AddCert(c)
	}
	options := x509.VerifyOptions{
		Roots:         roots.pool,
		Intermediates: intermediate,
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	if _, err := signer.Verify(options); err != nil {
		return fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	switch {
	case signer.KeyUsage != 0 && signer.KeyUsage&x509.KeyUsageDigitalSignature == 0:
		return fmt.Errorf("%w: its certificate lacks the digitalSignature key usage", ErrUntrusted)
	case d.Timestamp.Before(signer.NotBefore) || d.Timestamp.After(signer.NotAfter):
		return fmt.Errorf("%w: its timestamp is outside its certificate's validity period", ErrUntrusted)
	case d.Timestamp.After(now.Add(maxClockSkew)):
		return fmt.Errorf("%w: its timestamp is in the future", ErrUntrusted)
	}
	return d.checkSignature(signer)
}

// checkSignature verifies the ES384 signature, which is r and s as 48 bytes each.
func (d *Document) checkSignature(signer *x509.Certificate) error {
	key, ok := signer.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P384() {
		return fmt.Errorf("%w: its certificate does not have a P-384 key", ErrUntrusted)
	}
	half := len(d.signature) / 2
	r, s := new(big.Int).SetBytes(d.signature[:half]), new(big.Int).SetBytes(d.signature[half:])
	digest := sha512.Sum384(d.toBeSigned)
	if !ecdsa.Verify(key, digest[:], r, s) {
		return ErrSignature
	}
	return nil
}

// Recipient returns the document's RSA public key, or an error wrapping ErrNoKey. Call Verify
// first.
func (d *Document) Recipient() (*rsa.PublicKey, error) {
	if d.PublicKey == nil {
		return nil, fmt.Errorf("%w: public_key is absent", ErrNoKey)
	}
	parsed, err := x509.ParsePKIXPublicKey(d.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoKey, err)
	}
	key, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("%w: public_key is not an RSA key", ErrNoKey)
	}
	if n := key.N.BitLen(); n < minRSA || n > maxRSA {
		return nil, fmt.Errorf("%w: RSA key has %d bits, want %d to %d", ErrNoKey, n, minRSA, maxRSA)
	}
	return key, nil
}
