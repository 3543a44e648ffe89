package region_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"strings"
	"testing"

	gmsm "github.com/emmansun/gmsm/sm2"
	"github.com/emmansun/gmsm/smx509"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/sm2"
)

// TestSM2 covers signing, encryption, key agreement and import with SM2 keys in a China Region, and
// checks that other partitions reject SM2.
func TestSM2(t *testing.T) {
	h := newHostile(t, "cn-north-1")
	signs, opens, agrees := h.fixture.key("SM2", "SIGN_VERIFY"), h.fixture.key("SM2", "ENCRYPT_DECRYPT"), h.fixture.key("SM2", "KEY_AGREEMENT")
	var described kmsapi.DescribeKeyResponse
	h.do(0, "DescribeKey", input("KeyId", signs), &described)
	if got, want := *described.KeyMetadata.Arn, "arn:aws-cn:kms:cn-north-1:000000000000:key/"+signs; string(got) != want {
		t.Errorf("ARN %s, want %s", got, want)
	}

	message, digest := []byte("hello"), make([]byte, 32)
	for kind, signed := range map[string][]byte{"RAW": message, "DIGEST": digest} {
		var s kmsapi.SignResponse
		h.do(1, "Sign", input("KeyId", signs, "Message", signed, "MessageType", kind, "SigningAlgorithm", "SM2DSA"), &s)
		verify := func(message []byte) string {
			return input("KeyId", signs, "Message", message, "MessageType", kind, "SigningAlgorithm", "SM2DSA", "Signature", s.Signature)
		}
		h.do(2, "Verify", verify(signed), nil)
		h.wantError(kmsapi.KMSInvalidSignatureException, "Verify", verify(bytes.Repeat([]byte{1}, len(signed))))
	}

	var sealed kmsapi.EncryptResponse
	h.do(0, "Encrypt", input("KeyId", opens, "Plaintext", message, "EncryptionAlgorithm", "SM2PKE"), &sealed)
	var opened kmsapi.DecryptResponse
	h.do(1, "Decrypt", input("KeyId", opens, "CiphertextBlob", sealed.CiphertextBlob, "EncryptionAlgorithm", "SM2PKE"), &opened)
	if !bytes.Equal(opened.Plaintext, message) {
		t.Errorf("opened %q", opened.Plaintext)
	}

	other := h.fixture.key("SM2", "KEY_AGREEMENT")
	derive := func(mine, theirs string) []byte {
		var public kmsapi.GetPublicKeyResponse
		h.do(0, "GetPublicKey", input("KeyId", theirs), &public)
		var shared kmsapi.DeriveSharedSecretResponse
		h.do(1, "DeriveSharedSecret", input("KeyId", mine, "KeyAgreementAlgorithm", "ECDH", "PublicKey", public.PublicKey), &shared)
		return shared.SharedSecret
	}
	if a, b := derive(agrees, other), derive(other, agrees); len(a) != 32 || !bytes.Equal(a, b) {
		t.Errorf("shared secrets differ: %x, %x", a, b)
	}

	material, err := builtin.Set().Generate("SM2", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	k := h.external("SM2", "SIGN_VERIFY")
	p := k.parameters(1, "SM2PKE", "SM2")
	h.do(2, "ImportKeyMaterial", input("KeyId", k.id, "ImportToken", p.ImportToken, "ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE",
		"EncryptedKeyMaterial", sm2Wrapped(t, p.PublicKey, material.Bytes())), nil)
	var public kmsapi.GetPublicKeyResponse
	h.do(0, "GetPublicKey", input("KeyId", k.id), &public)
	want, err := sm2.Provider{}.PublicKey(material)
	if err != nil || !bytes.Equal(public.PublicKey, want) {
		t.Errorf("imported key has the wrong public key: %v", err)
	}

	k = h.external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
	p = k.parameters(1, "SM2PKE", "SM2")
	_, _, err = h.fixture.call(0, "ImportKeyMaterial", "", input("KeyId", k.id, "ImportToken", p.ImportToken,
		"ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE", "EncryptedKeyMaterial", sm2Wrapped(t, p.PublicKey, make([]byte, 16))))
	if code(err) != kmsapi.InvalidCiphertextException || !strings.Contains(err.Error(), "Import 32 bytes") {
		t.Errorf("importing an SM4 key: %v", err)
	}
	symmetric := h.fixture.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
	h.wantError(kmsapi.UnsupportedOperationException, "GenerateDataKeyPair", input("KeyId", symmetric, "KeyPairSpec", "ML_DSA_44"))

	elsewhere := newHostile(t, "us-east-1")
	elsewhere.wantError(kmsapi.UnsupportedOperationException, "CreateKey", input("KeySpec", "SM2", "KeyUsage", "SIGN_VERIFY"))
	rsa := elsewhere.external("RSA_2048", "SIGN_VERIFY")
	elsewhere.wantError(kmsapi.UnsupportedOperationException, "GetParametersForImport", input("KeyId", rsa.id, "WrappingAlgorithm", "SM2PKE", "WrappingKeySpec", "SM2"))
}

// sm2Wrapped encrypts key material for import with SM2PKE, as a client would.
func sm2Wrapped(t *testing.T, spki, material []byte) []byte {
	t.Helper()
	public, err := smx509.ParsePKIXPublicKey(spki)
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := gmsm.EncryptASN1(rand.Reader, public.(*ecdsa.PublicKey), material)
	if err != nil {
		t.Fatal(err)
	}
	return wrapped
}
