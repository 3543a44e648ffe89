package language

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/keyimport"
)

// WrapMaterial derives 32 bytes of test key material from name and encrypts them for
// ImportKeyMaterial with RSA-OAEP, using the DER public key from GetParametersForImport. A name
// of the form "hex:0a1b" gives the material's bytes instead.
func WrapMaterial(public []byte, name string) ([]byte, error) {
	sum := sha256.Sum256([]byte("material " + name))
	material := sum[:]
	if digits, ok := strings.CutPrefix(name, "hex:"); ok {
		var err error
		if material, err = hex.DecodeString(digits); err != nil {
			return nil, fmt.Errorf("key material after hex: %w", err)
		}
	}
	return keyimport.Wrap(public, material)
}
