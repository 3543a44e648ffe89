package region_test

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/attestation/attestationtest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// newAttestedFixture returns a fixture whose nodes trust the returned attestation authority.
func newAttestedFixture(t *testing.T) (*fixture, *attestationtest.Authority) {
	fx, ca := newFixture(t), attestationtest.NewAuthority(time.Now())
	roots, err := attestation.ParseRoots(ca.Root())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range fx.nodes {
		n.Attestation = roots
	}
	fx.lead(0)
	return fx, ca
}

func recipientOf(document []byte) map[string]any {
	return map[string]any{"KeyEncryptionAlgorithm": "RSAES_OAEP_SHA_256", "AttestationDocument": document}
}

// attested holds the response fields of all operations that accept a Recipient.
type attested struct {
	CiphertextForRecipient, Plaintext, SharedSecret, PrivateKeyPlaintext []byte
	CiphertextBlob, PrivateKeyCiphertextBlob, PublicKey                  []byte
	KeyMaterialId                                                        *string
}

// callWithRecipient sends a request with a Recipient, checks that the response has no plaintext,
// and returns the secret that the enclave decrypts.
func (fx *fixture) callWithRecipient(e *attestationtest.Enclave, document []byte, operation string, members ...any) (resp attested, secret []byte) {
	fx.t.Helper()
	fx.do(0, operation, input(append(members, "Recipient", recipientOf(document))...), &resp)
	if resp.Plaintext != nil || resp.SharedSecret != nil || resp.PrivateKeyPlaintext != nil {
		fx.t.Errorf("%s: response also contains the plaintext", operation)
	}
	secret, err := e.Open(resp.CiphertextForRecipient)
	if err != nil {
		fx.t.Fatalf("%s: %v", operation, err)
	}
	return resp, secret
}

// The enclave decrypts the same secret that a request without a Recipient would have returned.
func TestRecipient(t *testing.T) {
	fx, ca := newAttestedFixture(t)
	enclave := attestationtest.NewEnclave()
	document := ca.Document(enclave, time.Now())
	id := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
	decrypt := func(blob []byte) []byte {
		var opened kmsapi.DecryptResponse
		fx.do(0, "Decrypt", input("CiphertextBlob", blob), &opened)
		return opened.Plaintext
	}

	var sealed kmsapi.EncryptResponse
	fx.do(0, "Encrypt", input("KeyId", id, "Plaintext", []byte("for the enclave")), &sealed)
	resp, secret := fx.callWithRecipient(enclave, document, "Decrypt", "CiphertextBlob", sealed.CiphertextBlob)
	if string(secret) != "for the enclave" || resp.KeyMaterialId != nil {
		t.Errorf("Decrypt: %q, KeyMaterialId %v", secret, resp.KeyMaterialId)
	}
	resp, secret = fx.callWithRecipient(enclave, document, "GenerateDataKey", "KeyId", id, "KeySpec", "AES_256")
	if len(secret) != 32 || !bytes.Equal(decrypt(resp.CiphertextBlob), secret) || resp.KeyMaterialId != nil {
		t.Errorf("GenerateDataKey: %d bytes, KeyMaterialId %v", len(secret), resp.KeyMaterialId)
	}
	resp, secret = fx.callWithRecipient(enclave, document, "GenerateDataKeyPair", "KeyId", id, "KeyPairSpec", "ECC_NIST_P256")
	if _, err := x509.ParsePKCS8PrivateKey(secret); err != nil || !bytes.Equal(decrypt(resp.PrivateKeyCiphertextBlob), secret) || resp.KeyMaterialId == nil {
		t.Errorf("GenerateDataKeyPair: %v, KeyMaterialId %v", err, resp.KeyMaterialId)
	}
	if _, secret = fx.callWithRecipient(enclave, document, "GenerateRandom", "NumberOfBytes", 24); len(secret) != 24 || bytes.Equal(secret, make([]byte, 24)) {
		t.Errorf("GenerateRandom: %d bytes", len(secret))
	}

	agreeing := fx.key("ECC_NIST_P256", "KEY_AGREEMENT")
	mine, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(mine.PublicKey())
	if err != nil {
		t.Fatal(err)
	}
	agreement := []any{"KeyId", agreeing, "KeyAgreementAlgorithm", "ECDH", "PublicKey", spki}
	var plain kmsapi.DeriveSharedSecretResponse
	fx.do(0, "DeriveSharedSecret", input(agreement...), &plain)
	if _, secret = fx.callWithRecipient(enclave, document, "DeriveSharedSecret", agreement...); !bytes.Equal(secret, plain.SharedSecret) {
		t.Error("DeriveSharedSecret: the enclave got a different secret")
	}
}

func TestInvalidRecipients(t *testing.T) {
	fx, ca := newAttestedFixture(t)
	enclave := attestationtest.NewEnclave()
	now := time.Now()
	random := func(recipient any) string { return input("NumberOfBytes", 32, "Recipient", recipient) }
	for name, test := range map[string]struct {
		recipient any
		wantText  string
	}{
		"nothing":           {map[string]any{}, "KeyEncryptionAlgorithm is required"},
		"no document":       {map[string]any{"KeyEncryptionAlgorithm": "RSAES_OAEP_SHA_256"}, "AttestationDocument is required"},
		"another algorithm": {map[string]any{"KeyEncryptionAlgorithm": "RSAES_OAEP_SHA_1", "AttestationDocument": []byte("x")}, "enum value set"},
		"not a document":    {recipientOf([]byte("x")), "not an attestation document"},
		"too long":          {recipientOf(make([]byte, attestation.MaxDocument+1)), "length less than or equal to 262144"},
		"another authority": {recipientOf(attestationtest.NewAuthority(now).Document(enclave, now)), "not trusted"},
		"no public key": {
			recipientOf(ca.Document(enclave, now, func(p attestationtest.Payload) { p["public_key"] = nil })), "no usable public key",
		},
	} {
		_, _, err := fx.call(0, "GenerateRandom", "", random(test.recipient))
		if code(err) != kmsapi.ValidationException || !strings.Contains(fmt.Sprint(err), test.wantText) {
			t.Errorf("%s: %v, want ValidationException with %q", name, err, test.wantText)
		}
	}
	good := recipientOf(ca.Document(enclave, now))
	for i := range fx.skew { // advance the wall clocks past the certificates' expiry
		fx.skew[i].Store(int64(attestationtest.Validity))
	}
	if _, _, err := fx.call(0, "GenerateRandom", "", random(good)); code(err) != kmsapi.ValidationException || !strings.Contains(fmt.Sprint(err), "expired") {
		t.Errorf("too late: %v", err)
	}
	for i := range fx.skew {
		fx.skew[i].Store(0)
	}
	id := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
	fx.wantError(kmsapi.DryRunOperationException, "GenerateDataKey", input("KeyId", id, "KeySpec", "AES_256", "DryRun", true, "Recipient", good))
	fx.wantError(kmsapi.ValidationException, "GenerateDataKey", input("KeyId", id, "KeySpec", "AES_256", "DryRun", true, "Recipient", recipientOf([]byte("x"))))
	for _, n := range fx.nodes {
		n.Attestation = nil
	}
	_, _, err := fx.call(0, "GenerateRandom", "", random(good))
	if code(err) != kmsapi.UnsupportedOperationException || !strings.Contains(err.Error(), "--attestation-roots") {
		t.Errorf("without roots: %v", err)
	}
}
