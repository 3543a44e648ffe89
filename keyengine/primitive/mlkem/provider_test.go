package mlkem_test

import (
	"bytes"
	"crypto/mlkem"
	"crypto/mlkem/mlkemtest"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	provider "github.com/meridian-kms/meridian/keyengine/primitive/mlkem"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

func TestConformance(t *testing.T) {
	for _, p := range provider.Providers() {
		t.Run(p.Spec(), func(t *testing.T) { primitivetest.Run(t, p) })
	}
}

func FuzzImport(f *testing.F) { primitivetest.FuzzImport(f, provider.Provider{Set: 512}) }

func TestOtherParameterSetsAreRejected(t *testing.T) {
	for _, p := range provider.Providers() {
		m := must(t, p.Generate, primitivetest.Rand(1))
		for _, q := range provider.Providers() {
			if _, err := q.Import(m.Bytes()); (err == nil) != (p == q) {
				t.Errorf("%s takes a key of %s: %v", q.Spec(), p.Spec(), err)
			}
		}
	}
}

func must[In, Out any](t *testing.T, f func(In) (Out, error), in In) Out {
	t.Helper()
	out, err := f(in)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// decapsulator is a crypto/mlkem private key of any parameter set.
type decapsulator interface {
	Decapsulate(ciphertext []byte) ([]byte, error)
}

// TestAgainstTheStandardLibrary checks that crypto/mlkem produces the same keys, secrets and
// ciphertexts. It lacks ML-KEM-512, which the NIST vectors cover.
func TestAgainstTheStandardLibrary(t *testing.T) {
	library := map[int]func(seed, random []byte) (public, secret, ciphertext []byte, private decapsulator){
		768: func(seed, random []byte) ([]byte, []byte, []byte, decapsulator) {
			key := must(t, mlkem.NewDecapsulationKey768, seed)
			secret, ciphertext, err := mlkemtest.Encapsulate768(key.EncapsulationKey(), random)
			if err != nil {
				t.Fatal(err)
			}
			return key.EncapsulationKey().Bytes(), secret, ciphertext, key
		},
		1024: func(seed, random []byte) ([]byte, []byte, []byte, decapsulator) {
			key := must(t, mlkem.NewDecapsulationKey1024, seed)
			secret, ciphertext, err := mlkemtest.Encapsulate1024(key.EncapsulationKey(), random)
			if err != nil {
				t.Fatal(err)
			}
			return key.EncapsulationKey().Bytes(), secret, ciphertext, key
		},
	}
	for set, other := range library {
		p := provider.Provider{Set: set}
		for round := range byte(50) {
			m := must(t, p.Generate, primitivetest.Rand(round))
			raw := m.Bytes()
			random := bytes.Repeat([]byte{round}, 32)
			public, secret, ciphertext, private := other(raw[len(raw)-64:], random)
			if spki := must(t, p.PublicKey, m); !bytes.HasSuffix(spki, public) {
				t.Fatalf("%s, key %d: public key mismatch", p.Spec(), round)
			}
			kem := must(t, p.KEM, m)
			ours, sealed, err := kem.Encapsulate(bytes.NewReader(random))
			if err != nil || !bytes.Equal(ours, secret) || !bytes.Equal(sealed, ciphertext) {
				t.Fatalf("%s, key %d: secret or ciphertext mismatch: %v", p.Spec(), round, err)
			}
			ciphertext[int(round)] ^= 1 // implicit rejection must give the same secret in both libraries
			for _, c := range [][]byte{sealed, ciphertext} {
				if !bytes.Equal(must(t, kem.Decapsulate, c), must(t, private.Decapsulate, c)) {
					t.Fatalf("%s, key %d: decapsulated secret mismatch", p.Spec(), round)
				}
			}
		}
	}
}

var _ primitive.Encapsulates = provider.Provider{}
