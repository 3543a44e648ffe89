package primitivetest

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// testKEM checks a provider's key encapsulation. As ML-KEM specifies, a wrong ciphertext of the right
// length must yield an unrelated secret instead of an error (implicit rejection).
func testKEM(t *testing.T, p primitive.Provider, e primitive.Encapsulates) {
	kem, other := must(e.KEM(material(p, 1))), must(e.KEM(material(p, 2)))
	secret, ciphertext, err := kem.Encapsulate(Rand(3))
	if err != nil || len(secret) != 32 {
		t.Fatalf("a secret of %d bytes, %v", len(secret), err)
	}

	t.Run("round trip", func(t *testing.T) {
		if got := must(kem.Decapsulate(ciphertext)); !bytes.Equal(got, secret) {
			t.Errorf("%x became %x", secret, got)
		}
		if again, _, err := kem.Encapsulate(Rand(4)); err != nil || bytes.Equal(again, secret) {
			t.Errorf("second Encapsulate failed or repeated the secret: %v", err)
		}
		if _, _, err := kem.Encapsulate(strings.NewReader("short")); err == nil {
			t.Error("encapsulated without enough randomness")
		}
	})

	t.Run("implicit rejection", func(t *testing.T) {
		seen := map[string]bool{string(secret): true}
		reject := func(name string, kem primitive.KEM, ciphertext []byte) {
			got := must(kem.Decapsulate(ciphertext))
			if len(got) != 32 || seen[string(got)] || !bytes.Equal(got, must(kem.Decapsulate(ciphertext))) {
				t.Errorf("%s: got %d bytes, want a distinct, deterministic 32-byte secret", name, len(got))
			}
			seen[string(got)] = true
		}
		reject("another key", other, ciphertext)
		reject("zeros", kem, make([]byte, len(ciphertext)))
		for i := 0; i < len(ciphertext); i += len(ciphertext) / 16 {
			changed := bytes.Clone(ciphertext)
			changed[i] ^= 1
			reject("a changed bit", kem, changed)
		}
	})

	t.Run("wrong length", func(t *testing.T) {
		invalid := [][]byte{nil, {0}, ciphertext[1:], append(bytes.Clone(ciphertext), 0), make([]byte, 1<<14)}
		for _, bad := range invalid {
			if got, err := kem.Decapsulate(bad); err != primitive.ErrOpen || got != nil {
				t.Errorf("invalid %d-byte ciphertext: got %v, want ErrOpen", len(bad), err)
			}
		}
	})

	t.Run("invalid material", func(t *testing.T) {
		for _, m := range invalidMaterials() {
			if _, err := e.KEM(m); !errors.Is(err, primitive.ErrMaterial) {
				t.Errorf("KEM with %d bytes of material: got %v, want ErrMaterial", m.Len(), err)
			}
		}
	})

	t.Run("destroyed", func(t *testing.T) {
		victim := material(p, 1)
		kem := must(e.KEM(victim))
		victim.Destroy()
		if got, _, err := kem.Encapsulate(Rand(3)); err != primitive.ErrDestroyed || got != nil {
			t.Errorf("encapsulating under destroyed material: %v", err)
		}
		if got, err := kem.Decapsulate(ciphertext); err != primitive.ErrDestroyed || got != nil {
			t.Errorf("decapsulating under destroyed material: %v", err)
		}
	})
}
