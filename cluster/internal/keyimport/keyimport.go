// Package keyimport wraps key material for ImportKeyMaterial, as a client does.
package keyimport

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
)

// Wrap encrypts material with RSAES_OAEP_SHA_256, under the DER public key from GetParametersForImport.
func Wrap(publicKey, material []byte) ([]byte, error) {
	parsed, err := x509.ParsePKIXPublicKey(publicKey)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("the wrapping key has type %T, want an RSA public key", parsed)
	}
	return rsa.EncryptOAEP(sha256.New(), rand.Reader, key, material, nil)
}
