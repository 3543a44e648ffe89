// Package primitivetest is the conformance suite for cryptographic providers. [Run] tests each
// capability that a provider implements, with every algorithm that package keyspec lists for it.
//
// The suite checks that a provider rejects tampered input without revealing why, enforces the input
// limits, and fails with the wrong or destroyed key material. It does not check outputs against
// published vectors; each provider's own tests do that.
package primitivetest

import (
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// Rand returns a deterministic random source for reproducible tests.
func Rand(seed byte) io.Reader { return rand.NewChaCha8([32]byte{seed}) }

// Run runs the conformance suite against p.
func Run(t *testing.T, p primitive.Provider) {
	t.Run("generate", func(t *testing.T) { testGenerate(t, p) })
	t.Run("import", func(t *testing.T) { testImport(t, p) })
	if e, ok := p.(primitive.Encrypts); ok {
		t.Run("encrypt", func(t *testing.T) { testEncryption(t, p, e) })
	}
	if e, ok := p.(primitive.EncryptsBare); ok {
		t.Run("encrypt bare", func(t *testing.T) { testBareEncryption(t, p, e) })
	}
	if s, ok := p.(primitive.Signs); ok {
		t.Run("sign", func(t *testing.T) { testSigning(t, p, s) })
	}
	if m, ok := p.(primitive.MACs); ok {
		t.Run("mac", func(t *testing.T) { testMAC(t, p, m) })
	}
	if a, ok := p.(primitive.Agrees); ok {
		t.Run("agree", func(t *testing.T) { testAgreement(t, p, a) })
	}
	if e, ok := p.(primitive.Encapsulates); ok {
		t.Run("encapsulate", func(t *testing.T) { testKEM(t, p, e) })
	}
	if k, ok := p.(primitive.PublicKeys); ok {
		t.Run("public key", func(t *testing.T) { testPublicKey(t, p, k) })
	}
	t.Run("capabilities", func(t *testing.T) { testCapabilities(t, p) })
}

// testCapabilities checks that the interfaces a provider implements match the key usages of its
// spec.
func testCapabilities(t *testing.T, p primitive.Provider) {
	spec, ok := keyspec.Lookup(p.Spec())
	if !ok {
		t.Fatalf("unknown key spec %q", p.Spec())
	}
	if n := material(p, 1).Len(); spec.KeyBytes != 0 && n != spec.KeyBytes {
		t.Errorf("key material is %d bytes, want %d", n, spec.KeyBytes)
	}
	_, encrypts := p.(primitive.Encrypts)
	_, bare := p.(primitive.EncryptsBare)
	_, signs := p.(primitive.Signs)
	_, macs := p.(primitive.MACs)
	_, agrees := p.(primitive.Agrees)
	_, encapsulates := p.(primitive.Encapsulates)
	_, public := p.(primitive.PublicKeys)
	for usage, can := range map[string]bool{
		keyspec.EncryptDecrypt: encrypts || bare,
		keyspec.SignVerify:     signs,
		keyspec.MAC:            macs,
		keyspec.KeyAgreement:   agrees,
		keyspec.Encapsulation:  encapsulates,
	} {
		if _, should := spec.Usage(usage); should != can {
			t.Errorf("%s: supported by key spec = %t, by provider = %t", usage, should, can)
		}
	}
	// Only asymmetric keys have public keys and bare (headerless) ciphertexts. Encrypts is for
	// symmetric keys.
	asymmetric := spec.Class == keyspec.Asymmetric
	if public != asymmetric || (encrypts && asymmetric) || (bare && !asymmetric) {
		t.Errorf("asymmetric %t, has public keys %t, encrypts %t, bare %t", asymmetric, public, encrypts, bare)
	}
}

// algorithms returns the algorithms that the provider's key spec supports for a key usage.
func algorithms(t *testing.T, p primitive.Provider, usage string) []keyspec.Algorithm {
	t.Helper()
	spec, _ := keyspec.Lookup(p.Spec())
	u, ok := spec.Usage(usage)
	if !ok {
		t.Fatalf("%s has no usage %s", p.Spec(), usage)
	}
	return u.Algorithms
}

// OwnSource marks a provider whose Generate ignores the caller's random source and uses the global
// one, which testing/cryptotest can seed.
type OwnSource interface{ OwnSource() }

func testGenerate(t *testing.T, p primitive.Provider) {
	make := func(seed byte) primitive.Material {
		cryptotest.SetGlobalRandom(t, uint64(seed))
		return must(p.Generate(Rand(seed)))
	}
	a := make(1)
	b := make(2)
	again := make(1)
	if !a.Equal(again) {
		t.Error("the same seed generated different key material")
	}
	if a.Equal(b) {
		t.Error("different seeds generated the same key material")
	}
	if _, own := p.(OwnSource); own {
		return
	}
	if _, err := p.Generate(strings.NewReader("short")); err == nil {
		t.Error("Generate succeeded with an exhausted random source")
	}
	_, _ = p.Generate(stuckReader{}) // must terminate; the result does not matter
}

// stuckReader is a broken random source that returns only 0xff, which is not a valid scalar on any
// curve.
type stuckReader struct{}

func (stuckReader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = 0xff
	}
	return len(b), nil
}

func testImport(t *testing.T, p primitive.Provider) {
	m := material(p, 1)
	raw := m.Bytes()
	in, err := p.Import(raw)
	if err != nil || !in.Equal(m) {
		t.Fatalf("import a generated key: %v", err)
	}
	clear(raw)
	if !in.Equal(m) {
		t.Error("an import shares the caller's bytes")
	}
	whole, longer := m.Bytes(), 1
	if _, ok := p.(primitive.MACs); ok {
		longer = 129 - len(whole) // imported HMAC keys may have up to 128 bytes
	}
	invalid := [][]byte{nil, {1}, make([]byte, 1<<14), whole[:len(whole)-1], append(whole, make([]byte, longer)...)}
	for _, raw := range invalid {
		if _, err := p.Import(raw); !errors.Is(err, primitive.ErrMaterial) {
			t.Errorf("importing %d bytes: %v", len(raw), err)
		}
	}
}

// FuzzImport checks that any key that Import accepts is usable and is unchanged by a second import.
func FuzzImport(f *testing.F, p primitive.Provider) {
	f.Add(material(p, 1).Bytes())
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := p.Import(raw)
		if err != nil {
			if !errors.Is(err, primitive.ErrMaterial) {
				t.Fatalf("got %v, want ErrMaterial", err)
			}
			return
		}
		again, err := p.Import(m.Bytes())
		if err != nil || !again.Equal(m) {
			t.Fatalf("not canonical: %v", err)
		}
		requireUsable(t, p, m)
	})
}

// requireUsable fails the test if any of the provider's capabilities rejects m.
func requireUsable(t *testing.T, p primitive.Provider, m primitive.Material) {
	t.Helper()
	var errs []error
	check := func(_ any, err error) { errs = append(errs, err) }
	if e, ok := p.(primitive.Encrypts); ok {
		check(e.Encrypter(m))
	}
	if e, ok := p.(primitive.EncryptsBare); ok {
		check(e.BareEncrypter(m))
	}
	if s, ok := p.(primitive.Signs); ok {
		check(s.Signer(m))
	}
	if a, ok := p.(primitive.MACs); ok {
		check(a.MAC(m))
	}
	if a, ok := p.(primitive.Agrees); ok {
		check(a.Agreement(m))
	}
	if e, ok := p.(primitive.Encapsulates); ok {
		check(e.KEM(m))
	}
	if k, ok := p.(primitive.PublicKeys); ok {
		check(k.PublicKey(m))
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("material that was accepted cannot be used: %v", err)
	}
}

// invalidMaterials returns key materials that every provider must reject.
func invalidMaterials() []primitive.Material {
	return []primitive.Material{{}, primitive.NewMaterial([]byte("short"))}
}

// material generates key material from the given seed.
func material(p primitive.Provider, seed byte) primitive.Material {
	return must(p.Generate(Rand(seed)))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
