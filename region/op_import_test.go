package region_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"hash"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/keywrap"
)

// imported is a test key with origin EXTERNAL.
type imported struct {
	*fixture
	id string
}

// external creates a key with origin EXTERNAL, in state PendingImport.
func (fx *fixture) external(spec, usage string) imported {
	fx.t.Helper()
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", input("Origin", "EXTERNAL", "KeySpec", spec, "KeyUsage", usage), &created)
	if state := *created.KeyMetadata.KeyState; state != kmsapi.KeyStatePendingImport {
		fx.t.Errorf("new %s key is in state %s, want PendingImport", spec, state)
	}
	return imported{fx, *created.KeyMetadata.KeyId}
}

// parameters calls GetParametersForImport on the given node.
func (imp imported) parameters(node int, algorithm, wrapper string) *kmsapi.GetParametersForImportResponse {
	imp.t.Helper()
	out := new(kmsapi.GetParametersForImportResponse)
	imp.do(node, "GetParametersForImport", input("KeyId", imp.id, "WrappingAlgorithm", algorithm, "WrappingKeySpec", wrapper), out)
	return out
}

// wrap encrypts key material for import as a client would, using the standard library's RSA-OAEP.
func wrap(t testing.TB, algorithm string, spki, material []byte) []byte {
	t.Helper()
	parsed, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		t.Fatal(err)
	}
	var h hash.Hash = sha256.New()
	if strings.HasSuffix(algorithm, "_SHA_1") {
		h = sha1.New()
	}
	oaep := func(plaintext []byte) []byte {
		out, err := rsa.EncryptOAEP(h, rand.Reader, parsed.(*rsa.PublicKey), plaintext, nil)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if !strings.HasPrefix(algorithm, "RSA_AES") {
		return oaep(material)
	}
	kek := make([]byte, 32)
	if _, err := rand.Read(kek); err != nil {
		t.Fatal(err)
	}
	wrapped, err := keywrap.Wrap(kek, material)
	if err != nil {
		t.Fatal(err)
	}
	return append(oaep(kek), wrapped...)
}

// importRequest returns an ImportKeyMaterial request body for material. more holds extra field
// names and values.
func (imp imported) importRequest(algorithm, wrapper string, material []byte, more ...any) string {
	imp.t.Helper()
	p := imp.parameters(1, algorithm, wrapper) // a different node from the one that receives the import
	members := append([]any{
		"KeyId", imp.id, "ImportToken", p.ImportToken, "EncryptedKeyMaterial", wrap(imp.t, algorithm, p.PublicKey, material),
		"ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE",
	}, more...)
	return input(members...)
}

// Every importable spec accepts generated material, also in BER where AWS does. An asymmetric key
// has a public key until the material is deleted.
func TestImportEverySpec(t *testing.T) {
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
	})
	fx.lead(0)
	fx.nodes[0].RaiseLevel(t.Context())
	for spec, usage := range usages {
		if !spec.Importable {
			continue
		}
		material, err := builtin.Set().Generate(spec.Name, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		k := fx.external(spec.Name, usage.Name)
		if spec.Class == keyspec.Asymmetric {
			fx.wantError(kmsapi.KMSInvalidStateException, "GetPublicKey", input("KeyId", k.id))
		}
		algorithm := "RSAES_OAEP_SHA_256"
		if spec.Class == keyspec.Asymmetric {
			algorithm = "RSA_AES_KEY_WRAP_SHA_256"
		}
		fx.do(0, "ImportKeyMaterial", k.importRequest(algorithm, "RSA_2048", material.Bytes()), nil)
		var described kmsapi.DescribeKeyResponse
		fx.do(2, "DescribeKey", input("KeyId", k.id), &described)
		if m := described.KeyMetadata; *m.KeyState != kmsapi.KeyStateEnabled || *m.ExpirationModel != "KEY_MATERIAL_DOES_NOT_EXPIRE" {
			t.Errorf("%s is %s, %s", spec.Name, *m.KeyState, *m.ExpirationModel)
		}
		if spec.Class != keyspec.Asymmetric {
			continue
		}
		var outer asn1.RawValue
		if _, err := asn1.Unmarshal(material.Bytes(), &outer); err != nil {
			t.Fatal(err)
		}
		indefinite := k.importRequest(algorithm, "RSA_2048", slices.Concat([]byte{0x30, 0x80}, outer.Bytes, []byte{0, 0}))
		if spec.Name == "ECC_NIST_EDWARDS25519" {
			fx.wantError(kmsapi.InvalidCiphertextException, "ImportKeyMaterial", indefinite)
		} else {
			fx.do(0, "ImportKeyMaterial", indefinite, nil)
		}
		want, err := builtin.Set().PublicKey(spec.Name, material)
		var public kmsapi.GetPublicKeyResponse
		fx.do(2, "GetPublicKey", input("KeyId", k.id), &public)
		if err != nil || !bytes.Equal(public.PublicKey, want) {
			t.Errorf("%s: wrong public key, %v", spec.Name, err)
		}
		fx.do(0, "DeleteImportedKeyMaterial", input("KeyId", k.id), nil)
		fx.wantError(kmsapi.KMSInvalidStateException, "GetPublicKey", input("KeyId", k.id))
	}
}

// The leader generates import wrapping keys, whichever node receives the request, so that a retry
// on another node can use the key generated for the first attempt.
func TestLeaderGeneratesWrappingKeys(t *testing.T) {
	fx := newFixture(t)
	fx.lead(1)
	k := fx.external(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
	for node := range fx.nodes {
		fx.lastGenerator.Store(-1)
		if k.parameters(node, "RSAES_OAEP_SHA_256", "RSA_2048"); fx.lastGenerator.Load() != 1 {
			t.Errorf("request sent to node %d: node %d generated the key, want the leader", node, fx.lastGenerator.Load())
		}
	}
}

// Every wrapping algorithm works, and tampered or truncated wrapped material is rejected.
func TestImportWrappings(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	k := fx.external("ECC_NIST_P256", keyspec.SignVerify)
	generated, err := builtin.Set().Generate("ECC_NIST_P256", rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	material := generated.Bytes()
	for i, algorithm := range []string{"RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256", "RSA_AES_KEY_WRAP_SHA_1", "RSA_AES_KEY_WRAP_SHA_256"} {
		wrapper := []string{"RSA_2048", "RSA_3072"}[i%2]
		fx.do(0, "ImportKeyMaterial", k.importRequest(algorithm, wrapper, material), nil)
		fx.do(0, "DeleteImportedKeyMaterial", input("KeyId", k.id), nil)

		p := k.parameters(0, algorithm, wrapper)
		good := wrap(t, algorithm, p.PublicKey, material)
		for name, wrapped := range map[string][]byte{
			"changed": append(bytes.Clone(good[:len(good)-1]), good[len(good)-1]^1), "cut off": good[:len(good)-8], "short": good[:5],
		} {
			fx.wantError(kmsapi.InvalidCiphertextException, "ImportKeyMaterial", input("KeyId", k.id, "ImportToken", p.ImportToken,
				"EncryptedKeyMaterial", wrapped, "ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE"))
			if t.Failed() {
				t.Fatalf("stopped at the algorithm %s and the damaged material %q", algorithm, name)
			}
		}
	}
	fx.wantError(kmsapi.KMSInvalidStateException, "GetPublicKey", input("KeyId", k.id))
}

// An import token must be authentic and belong to the key, and the material must match the key
// spec.
func TestImportRejectsInvalidInput(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	k, other := fx.external(keyspec.SymmetricDefault, keyspec.EncryptDecrypt), fx.external("HMAC_256", keyspec.MAC)
	const algorithm = "RSAES_OAEP_SHA_256"
	p, q := k.parameters(0, algorithm, "RSA_2048"), other.parameters(0, algorithm, "RSA_2048")
	request := func(token, spki, material []byte) string {
		return input("KeyId", k.id, "ImportToken", token, "EncryptedKeyMaterial", wrap(t, algorithm, spki, material),
			"ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE")
	}
	good := make([]byte, 32)
	fx.wantError(kmsapi.InvalidImportTokenException, "ImportKeyMaterial", request(q.ImportToken, q.PublicKey, good))
	fx.wantError(kmsapi.InvalidImportTokenException, "ImportKeyMaterial", request([]byte("no token"), p.PublicKey, good))
	fx.wantError(kmsapi.InvalidImportTokenException, "ImportKeyMaterial", request(p.ImportToken[:len(p.ImportToken)-1], p.PublicKey, good))
	fx.wantError(kmsapi.InvalidCiphertextException, "ImportKeyMaterial", request(p.ImportToken, q.PublicKey, good))
	fx.wantError(kmsapi.InvalidCiphertextException, "ImportKeyMaterial", request(p.ImportToken, p.PublicKey, good[:31]))
	fx.do(0, "ImportKeyMaterial", request(p.ImportToken, p.PublicKey, good), nil)
	fx.do(0, "ImportKeyMaterial", request(p.ImportToken, p.PublicKey, good), nil) // an import token can be reused until it expires
	fx.wantError(kmsapi.IncorrectKeyMaterialException, "ImportKeyMaterial", request(p.ImportToken, p.PublicKey, bytes.Repeat([]byte{1}, 32)))
}

// Ciphertexts decrypt again after their deleted key material is reimported, but never under another
// key with the same material.
func TestReimportRestoresDecryption(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	first, second := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	k, twin := fx.external(keyspec.SymmetricDefault, keyspec.EncryptDecrypt), fx.external(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
	const algorithm = "RSAES_OAEP_SHA_256"
	for _, key := range []imported{k, twin} {
		fx.do(0, "ImportKeyMaterial", key.importRequest(algorithm, "RSA_2048", first), nil)
	}
	var old, fresh kmsapi.EncryptResponse
	fx.do(0, "Encrypt", input("KeyId", k.id, "Plaintext", []byte("old")), &old)
	fx.do(0, "ImportKeyMaterial", k.importRequest(algorithm, "RSA_2048", second, "ImportType", "NEW_KEY_MATERIAL"), nil)
	fx.do(0, "RotateKeyOnDemand", input("KeyId", k.id), nil)
	fx.do(1, "Encrypt", input("KeyId", k.id, "Plaintext", []byte("new")), &fresh)
	var listed kmsapi.ListKeyRotationsResponse
	fx.do(0, "ListKeyRotations", input("KeyId", k.id, "IncludeKeyMaterial", "ALL_KEY_MATERIAL"), &listed)
	if len(listed.Rotations) != 2 {
		t.Fatalf("%d materials", len(listed.Rotations))
	}
	fx.do(0, "DeleteImportedKeyMaterial", input("KeyId", k.id, "KeyMaterialId", *listed.Rotations[0].KeyMaterialId), nil)
	for _, blob := range [][]byte{old.CiphertextBlob, fresh.CiphertextBlob} {
		fx.wantError(kmsapi.KMSInvalidStateException, "Decrypt", input("CiphertextBlob", blob))
	}
	fx.do(0, "ImportKeyMaterial", k.importRequest(algorithm, "RSA_2048", first), nil)
	for want, blob := range map[string][]byte{"old": old.CiphertextBlob, "new": fresh.CiphertextBlob} {
		var got kmsapi.DecryptResponse
		fx.do(2, "Decrypt", input("CiphertextBlob", blob), &got)
		if string(got.Plaintext) != want {
			t.Errorf("ciphertext of %q decrypted to %q", want, got.Plaintext)
		}
		fx.wantError(kmsapi.IncorrectKeyException, "Decrypt", input("CiphertextBlob", blob, "KeyId", twin.id))
	}
}

// Concurrent imports and deletions of the same material can share a log record. Afterwards, the key
// must be able to encrypt exactly when it is enabled.
func TestConcurrentImportAndDelete(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	k := fx.external(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
	request := k.importRequest("RSAES_OAEP_SHA_256", "RSA_2048", make([]byte, 32))
	for round := range 20 {
		done := make(chan error, 12)
		for i := range cap(done) {
			operation, body := "ImportKeyMaterial", request
			if i%3 == 2 {
				operation, body = "DeleteImportedKeyMaterial", input("KeyId", k.id)
			}
			go func() {
				_, _, err := fx.call(0, operation, fmt.Sprintf("%d-%d", round, i), body)
				done <- err
			}()
		}
		for range cap(done) {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		var described kmsapi.DescribeKeyResponse
		fx.do(0, "DescribeKey", input("KeyId", k.id), &described)
		_, _, err := fx.call(0, "Encrypt", "", input("KeyId", k.id, "Plaintext", []byte{1}))
		if enabled := *described.KeyMetadata.Enabled; enabled != (err == nil) {
			t.Fatalf("round %d: enabled %t, encrypt: %v", round, enabled, err)
		}
	}
}

// FuzzImportToken passes arbitrary bytes as the import token and the wrapped material.
func FuzzImportToken(f *testing.F) {
	fx := newFixture(f)
	fx.lead(0)
	k := fx.external("ECC_NIST_P256", keyspec.SignVerify)
	p := k.parameters(0, "RSA_AES_KEY_WRAP_SHA_256", "RSA_2048")
	f.Add(p.ImportToken, wrap(f, "RSA_AES_KEY_WRAP_SHA_256", p.PublicKey, make([]byte, 32)))
	f.Add([]byte{}, []byte{1})
	f.Fuzz(func(t *testing.T, token, wrapped []byte) {
		out, _, err := fx.call(0, "ImportKeyMaterial", "", input("KeyId", k.id, "ImportToken", token, "EncryptedKeyMaterial", wrapped,
			"ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE"))
		if err != nil && code(err) == kmsapi.KMSInternalException {
			t.Fatal(err)
		}
		if _, err := json.Marshal(out); err != nil {
			t.Fatal(err)
		}
	})
}
