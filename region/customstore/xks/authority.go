package xks

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"time"
)

// An Authority is an in-memory certificate authority (CA) for test proxies.
type Authority struct {
	certificate *x509.Certificate
	key         crypto.Signer
}

// NewAuthority generates a CA that is valid for ten years from now.
func NewAuthority(name string, now time.Time) (*Authority, error) {
	a := new(Authority)
	issued, err := a.Issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(10, 0, 0),
		IsCA: true, KeyUsage: x509.KeyUsageCertSign,
	})
	if err != nil {
		return nil, err
	}
	a.certificate, a.key = issued.Leaf, issued.PrivateKey.(crypto.Signer)
	return a, nil
}

// Certificate returns the CA certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// PEM returns the CA certificate in PEM format.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.certificate.Raw})
}

// Issue generates a key pair and signs a certificate for it, using c as the template.
func (a *Authority) Issue(c *x509.Certificate) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	c.SerialNumber, c.BasicConstraintsValid = new(big.Int).SetBytes([]byte(rand.Text())[:16]), true
	issuer, signer := a.certificate, a.key
	if issuer == nil { // self-sign the CA's own certificate
		issuer, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, issuer, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// KMSName returns the common name in the client certificate that KMS presents from a Region.
func KMSName(region string) string { return "cks.kms." + region + ".amazonaws.com" }
