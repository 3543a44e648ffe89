package aesgcm_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/aesgcm"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

func TestConformance(t *testing.T) { primitivetest.Run(t, aesgcm.Provider{}) }

// golden is a ciphertext computed independently, with Python's hmac and cryptography, from the blob
// format and NIST SP 800-108. It must never change, because clients store ciphertexts.
const golden = "4d4b01010019df6690e52431323334616263642d313261622d333463642d353665662d313233343536373839306162" +
	"404142434445464748494a4b4c4d4e4f505152535455565758595a5b5c5d5e5f" + // material id
	"6465666768696a6b6c6d6e6f70717273" + "7475767778797a7b7c7d7e7f" + // salt, IV
	"78d91409282c9a5cd8c2517ee0e6" + "3fddb12fe9631b9197634f8997674e40" // ciphertext, tag

func byteRange(from, to int) []byte {
	b := make([]byte, to-from)
	for i := range b {
		b[i] = byte(from + i)
	}
	return b
}

func TestGolden(t *testing.T) {
	enc, err := aesgcm.Provider{}.Encrypter(primitive.NewMaterial(byteRange(0, 32)))
	if err != nil {
		t.Fatal(err)
	}
	key := ciphertext.Key{
		Account: "111122223333", KeyID: "1234abcd-12ab-34cd-56ef-1234567890ab",
		Material: [32]byte(byteRange(0x40, 0x60)),
	}
	context := map[string]string{"stage": "prod", "purpose": "test"}
	blob, err := enc.Seal(bytes.NewReader(byteRange(100, 128)), key, context, []byte("attack at dawn"))
	if got := hex.EncodeToString(blob); err != nil || got != golden {
		t.Errorf("Seal = %s, %v; want %s", got, err, golden)
	}
	parsed, err := ciphertext.Parse(blob)
	if err != nil {
		t.Fatal(err)
	}
	plaintext, err := enc.Open(parsed, context)
	if err != nil || string(plaintext) != "attack at dawn" {
		t.Errorf("Open = %q, %v; want %q", plaintext, err, "attack at dawn")
	}
}

func benchmark(b *testing.B, size int) {
	p := aesgcm.Provider{}
	rand := primitivetest.Rand(1)
	material, _ := p.Generate(rand)
	enc, _ := p.Encrypter(material)
	key := ciphertext.Key{Account: "111122223333", KeyID: "1234abcd-12ab-34cd-56ef-1234567890ab"}
	context := map[string]string{"purpose": "benchmark"}
	blob, err := enc.Seal(rand, key, context, make([]byte, size))
	if err != nil {
		b.Fatal(err)
	}
	b.Run("seal", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			_, _ = enc.Seal(rand, key, context, make([]byte, size))
		}
	})
	b.Run("open", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			parsed, _ := ciphertext.Parse(blob)
			if _, err := enc.Open(parsed, context); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkEncrypter(b *testing.B) {
	for _, size := range []int{32, 4096} {
		b.Run(fmt.Sprint(size), func(b *testing.B) { benchmark(b, size) })
	}
}

func Example() {
	set := primitive.NewSet(aesgcm.Provider{})
	rand := primitivetest.Rand(1) // use crypto/rand.Reader in production
	material, _ := set.Generate("SYMMETRIC_DEFAULT", rand)
	enc, _ := set.Encrypter("SYMMETRIC_DEFAULT", material)

	key := ciphertext.Key{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab"}
	blob, _ := enc.Seal(rand, key, map[string]string{"order": "17"}, []byte("hello"))

	parsed, _ := ciphertext.Parse(blob)
	plaintext, err := enc.Open(parsed, map[string]string{"order": "17"})
	fmt.Println(string(plaintext), err)
	_, err = enc.Open(parsed, map[string]string{"order": "18"})
	fmt.Println(err)
	fmt.Println(material)
	// Output:
	// hello <nil>
	// ciphertext cannot be decrypted
	// redacted
}
