package secp256k1_test

import (
	"bytes"
	"encoding/asn1"
	"encoding/hex"
	"math/big"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/ecdsa"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/secp256k1"
)

const algorithm = "ECDSA_SHA_256"

func TestConformance(t *testing.T) { primitivetest.Run(t, secp256k1.Provider{}) }

func FuzzImport(f *testing.F) { primitivetest.FuzzImport(f, secp256k1.Provider{}) }

// order is the secp256k1 group order n (SEC 2, section 2.4.1).
const order = "fffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141"

// TestScalarsOutOfRange replaces the scalar in a valid PKCS #8 key with invalid values.
func TestScalarsOutOfRange(t *testing.T) {
	p := secp256k1.Provider{}
	m := generate(t)
	raw := m.Bytes()
	const at = 33 // offset of the scalar in the PKCS #8 encoding
	for name, scalar := range map[string]string{
		"zero": hex.EncodeToString(make([]byte, 32)), "the order": order, "more": hex.EncodeToString(bytes.Repeat([]byte{0xff}, 32)),
		"another's": hex.EncodeToString(append(make([]byte, 31), 1)), // in range, but does not match the embedded public key
	} {
		changed := bytes.Clone(raw)
		copy(changed[at:], unhex(t, scalar))
		if _, err := p.Import(changed); err != primitive.ErrMaterial {
			t.Errorf("scalar %s: Import returned %v, want ErrMaterial", name, err)
		}
	}
	changed := bytes.Clone(raw)
	copy(changed[at:], raw[at:at+32])
	if in, err := p.Import(changed); err != nil || !in.Equal(m) {
		t.Errorf("this test does not change the scalar: %v", err)
	}
}

func TestOtherCurvesAreRejected(t *testing.T) {
	m, err := ecdsa.Provider{Bits: 256}.Generate(primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (secp256k1.Provider{}).Import(m.Bytes()); err != primitive.ErrMaterial {
		t.Error(err)
	}
	if _, err := (ecdsa.Provider{Bits: 256}).Import(generate(t).Bytes()); err != primitive.ErrMaterial {
		t.Error(err)
	}
}

// Signatures of one message all differ and verify, and have both low and high values of s.
func TestSignaturesAreRandomized(t *testing.T) {
	signer, err := secp256k1.Provider{}.Signer(generate(t))
	if err != nil {
		t.Fatal(err)
	}
	const count = 32
	n := new(big.Int).SetBytes(unhex(t, order))
	random := primitivetest.Rand(1)
	nonces := map[string]bool{}
	high := 0
	for range count {
		signature, err := signer.Sign(random, algorithm, primitive.Raw, nil)
		if err != nil {
			t.Fatal(err)
		}
		var rs struct{ R, S *big.Int }
		if _, err := asn1.Unmarshal(signature, &rs); err != nil {
			t.Fatal(err)
		}
		nonces[rs.R.String()] = true
		if new(big.Int).Lsh(rs.S, 1).Cmp(n) > 0 {
			high++
		}
		if err := signer.Verify(algorithm, primitive.Raw, nil, signature); err != nil {
			t.Error(err)
		}
	}
	if len(nonces) != count || high == 0 || high == count {
		t.Errorf("%d signatures have %d distinct nonces and %d high values of s", count, len(nonces), high)
	}
}

// Two signatures with one nonce reveal the key, so a repeating random source must not cause that.
func TestNonceDependsOnMessage(t *testing.T) {
	signer, err := secp256k1.Provider{}.Signer(generate(t))
	if err != nil {
		t.Fatal(err)
	}
	nonceOf := func(message string) string {
		signature, err := signer.Sign(primitivetest.Rand(1), algorithm, primitive.Raw, []byte(message))
		if err != nil {
			t.Fatal(err)
		}
		var rs struct{ R, S *big.Int }
		if _, err := asn1.Unmarshal(signature, &rs); err != nil {
			t.Fatal(err)
		}
		return rs.R.String()
	}
	if nonceOf("one") == nonceOf("two") {
		t.Error("two messages were signed with the same nonce")
	}
}

func TestOpenSSL(t *testing.T) {
	p := secp256k1.Provider{}
	key := primitivetest.OpenSSL(t, nil, "ecparam", "-name", "secp256k1", "-genkey", "-noout")
	der := primitivetest.OpenSSL(t, map[string][]byte{"key": key}, "pkcs8", "-topk8", "-nocrypt", "-in", "key", "-outform", "DER")
	m, err := p.Import(der)
	if err != nil {
		t.Fatalf("Import: %v", err)
	}
	if !bytes.Equal(m.Bytes(), der) {
		t.Fatalf("PKCS #8 of the imported test key = %x, want OpenSSL's %x", m.Bytes(), der)
	}
	spki, err := p.PublicKey(m)
	if err != nil || !bytes.Equal(spki, primitivetest.OpenSSL(t, map[string][]byte{"key": key}, "pkey", "-in", "key", "-pubout", "-outform", "DER")) {
		t.Fatalf("public key differs from OpenSSL's: %v", err)
	}
	signer, err := p.Signer(m)
	if err != nil {
		t.Fatal(err)
	}
	message, options := []byte("message"), []string{"-rawin", "-digest", "sha256"}
	signature, err := signer.Sign(primitivetest.Rand(1), algorithm, primitive.Raw, message)
	if err != nil {
		t.Fatal(err)
	}
	primitivetest.OpenSSLVerifies(t, spki, message, signature, options...)
	theirs := primitivetest.OpenSSLSigns(t, m.Bytes(), message, options...)
	if err := signer.Verify(algorithm, primitive.Raw, message, theirs); err != nil {
		t.Errorf("the signature of openssl: %v", err)
	}
}

func generate(t *testing.T) primitive.Material {
	t.Helper()
	m, err := secp256k1.Provider{}.Generate(primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
