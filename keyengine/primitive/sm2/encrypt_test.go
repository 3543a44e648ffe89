package sm2_test

import (
	"bytes"
	"math/big"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/sm2"
)

// For one byte of plaintext, one nonce in 256 gives a mask of zero, and another a masked text of zero.
func TestOneBytePlaintextsDecrypt(t *testing.T) {
	enc, err := sm2.Provider{}.BareEncrypter(material(t, private))
	if err != nil {
		t.Fatal(err)
	}
	rand, plaintext := primitivetest.Rand(1), []byte("y")
	for range 700 {
		ciphertext, err := enc.Encrypt(rand, "SM2PKE", plaintext)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := enc.Decrypt("SM2PKE", ciphertext); err != nil || !bytes.Equal(got, plaintext) {
			t.Errorf("Decrypt(%x) = %q, %v; want %q", ciphertext, got, err, plaintext)
		}
	}
}

// The ciphertext is from `openssl pkeyutl -encrypt`. Its mask equals its plaintext, so its masked text is zero.
func TestDecryptZeroMaskedText(t *testing.T) {
	enc, err := sm2.Provider{}.BareEncrypter(material(t, private))
	if err != nil {
		t.Fatal(err)
	}
	type parts struct {
		X, Y         *big.Int
		Hash, Masked []byte
	}
	x := number(t, "6fa065ada86c963841c9041afb34afb697b7d53e06123d8147fd386b02be9991")
	y := number(t, "75f1ce9fa04a5b9fae47418fc70c814d5e36a3affd8edcca8506126eaa460917")
	hash := unhex(t, "643e46528fd78bf519d38ff4f7f1dd04997dc9225c27cc956cf61f74b7bf5665")
	valid := encode(t, parts{x, y, hash, []byte{0}})
	if got, err := enc.Decrypt("SM2PKE", valid); err != nil || string(got) != "y" {
		t.Errorf("Decrypt = %q, %v; want %q", got, err, "y")
	}

	for name, ciphertext := range map[string][]byte{
		"wrong hash":          encode(t, parts{x, y, make([]byte, len(hash)), []byte{0}}),
		"wrong masked text":   encode(t, parts{x, y, hash, []byte{1}}),
		"no masked text":      encode(t, parts{x, y, hash, nil}),
		"point off the curve": encode(t, parts{x, x, hash, []byte{0}}),
		"point at infinity":   encode(t, parts{new(big.Int), new(big.Int), hash, []byte{0}}),
		"negative coordinate": encode(t, parts{x, new(big.Int).Neg(y), hash, []byte{0}}),
		"extra element":       encode(t, []any{x, y, hash, []byte{0}, 1}),
		"trailing data":       append(bytes.Clone(valid), 0),
	} {
		if _, err := enc.Decrypt("SM2PKE", ciphertext); err != primitive.ErrOpen {
			t.Errorf("%s: Decrypt returned %v, want ErrOpen", name, err)
		}
	}
}
