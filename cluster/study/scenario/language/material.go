package language

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"strings"
)

// WrapMaterial derives 32 bytes of test key material from name and encrypts them for
// ImportKeyMaterial with RSA-OAEP, using the DER public key from GetParametersForImport. A name
// of the form "hex:0a1b" gives the material's bytes instead.
func WrapMaterial(public []byte, name string) ([]byte, error) {
	parsed, err := x509.ParsePKIXPublicKey(public)
	if err != nil {
		return nil, err
	}
	key, ok := parsed.(*rsa.PublicKey)
	if !ok {
		return nil, fmt.Errorf("the wrapping key has type %T, want an RSA public key", parsed)
	}
	sum := sha256.Sum256([]byte("material " + name))
	material := sum[:]
	if digits, ok := strings.CutPrefix(name, "hex:"); ok {
		if material, err = hex.DecodeString(digits); err != nil {
			return nil, fmt.Errorf("key material after hex: %w", err)
		}
	}
	return rsa.EncryptOAEP(sha256.New(), rand.Reader, key, material, nil)
}
