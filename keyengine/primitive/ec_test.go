package primitive_test

import (
	"bytes"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

// A data key pair's private key has the size that was recorded at AWS, and is still the same key.
func TestDataKeyPairDER(t *testing.T) {
	set := builtin.Set()
	for spec, size := range map[string]int{
		"ECC_NIST_P256":         150,
		"ECC_NIST_P521":         250,
		"ECC_SECG_P256K1":       144,
		"ECC_NIST_EDWARDS25519": 48,
	} {
		m, err := set.Generate(spec, primitivetest.Rand(1))
		if err != nil {
			t.Fatal(err)
		}
		der := primitive.DataKeyPairDER(m)
		if len(der) != size {
			t.Errorf("%s: got %d bytes, want %d", spec, len(der), size)
		}
		imported, err := set.Import(spec, der)
		if err != nil || !bytes.Equal(imported.Bytes(), m.Bytes()) {
			t.Errorf("%s: the encoding holds another key: %v", spec, err)
		}
	}
}
