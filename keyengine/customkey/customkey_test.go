package customkey_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"hash"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

func TestHMACKeysKeepTheirMACs(t *testing.T) {
	for spec, h := range map[string]func() hash.Hash{"HMAC_224": sha256.New224, "HMAC_256": sha256.New, "HMAC_384": sha512.New384, "HMAC_512": sha512.New} {
		for size := 1; size < 200; size++ {
			raw := bytes.Repeat([]byte{7}, size)
			key := customkey.Material(spec, raw)
			if _, err := builtin.Set().Import(spec, key); err != nil {
				t.Errorf("%s, %d bytes: %v", spec, size, err)
			}
			if !hmac.Equal(hmac.New(h, key).Sum(nil), hmac.New(h, raw).Sum(nil)) {
				t.Errorf("%s, %d bytes: the MAC changed", spec, size)
			}
		}
	}
}

func TestSEC1KeyIsImportable(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := builtin.Set().Import("ECC_NIST_P256", customkey.Material("ECC_NIST_P256", der)); err != nil {
		t.Error(err)
	}
}
