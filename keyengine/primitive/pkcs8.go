package primitive

import (
	"crypto/x509"
	"encoding/asn1"
)

// maxPKCS8 is the size limit of a PKCS #8 key in bytes. An RSA-4096 key needs less than 2,400.
const maxPKCS8 = 4096

// IsSingleDER reports whether raw is exactly one DER value within the size limit for private keys.
// The standard library's private key parsers ignore trailing data.
func IsSingleDER(raw []byte) bool {
	var value asn1.RawValue
	rest, err := asn1.Unmarshal(raw, &value)
	return err == nil && len(rest) == 0 && len(raw) <= maxPKCS8
}

// ParsePKCS8 parses a PKCS #8 private key of the standard library type K, or returns ErrMaterial.
func ParsePKCS8[K any](raw []byte) (K, error) {
	var none K
	if !IsSingleDER(raw) {
		return none, ErrMaterial
	}
	parsed, err := x509.ParsePKCS8PrivateKey(raw)
	if err != nil {
		return none, ErrMaterial
	}
	key, ok := parsed.(K)
	if !ok {
		return none, ErrMaterial
	}
	return key, nil
}

// MarshalPKCS8 encodes a standard library private key as PKCS #8 key material.
func MarshalPKCS8(key any) (Material, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Material{}, ErrMaterial
	}
	return own(der), nil
}
