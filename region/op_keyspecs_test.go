package region_test

import (
	"bytes"
	"crypto"
	"crypto/ecdh"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// key creates a KMS key and returns its ID.
func (fx *fixture) key(spec, usage string) string {
	fx.t.Helper()
	var created kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", fmt.Sprintf(`{"KeySpec":%q,"KeyUsage":%q}`, spec, usage), &created)
	return *created.KeyMetadata.KeyId
}

// input builds a JSON request body from alternating field names and values. Byte slices become
// base64.
func input(members ...any) string {
	m := map[string]any{}
	for i := 0; i < len(members); i += 2 {
		m[members[i].(string)] = members[i+1]
	}
	b, err := json.Marshal(m)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// wantError sends a request to node 0 and expects the API error code want. It retries
// KMSInternalException, which a read barrier can return on a loaded machine.
func (fx *fixture) wantError(want, operation, body string) {
	fx.t.Helper()
	var err error
	for range 20 {
		if _, _, err = fx.call(0, operation, "", body); code(err) != kmsapi.KMSInternalException {
			break
		}
	}
	if code(err) != want {
		fx.t.Errorf("%s %s: got %v, want %s", operation, body, err, want)
	}
}

// usages yields every supported key spec and usage. It skips RSA_3072 and RSA_4096, which are slow
// to generate and take the same code path as RSA_2048.
func usages(yield func(keyspec.Spec, keyspec.Usage) bool) {
	for _, s := range keyspec.All() {
		if !s.In(place.Partition) || s.Name == "RSA_3072" || s.Name == "RSA_4096" {
			continue
		}
		for _, u := range s.Usages {
			if !yield(s, u) {
				return
			}
		}
	}
}

// For every key spec and algorithm, one node can decrypt or verify the output of another.
func TestRoundTrips(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	for spec, usage := range usages {
		id := fx.key(spec.Name, usage.Name)
		fx.syncNodes()
		for _, a := range usage.Algorithms {
			t.Run(spec.Name+"/"+a.Name, func(t *testing.T) {
				switch usage.Name {
				case keyspec.EncryptDecrypt:
					fx.encrypts(id, spec, a)
				case keyspec.SignVerify:
					fx.signs(id, a)
				case keyspec.MAC:
					fx.authenticates(id, a)
				case keyspec.KeyAgreement:
					fx.agrees(id, spec, a)
				case keyspec.Encapsulation:
					fx.encapsulates(id, spec, a)
				}
			})
		}
	}
}

// syncNodes waits until every node has caught up with the leader.
func (fx *fixture) syncNodes() {
	for i := range fx.nodes {
		fx.do(i, "ListKeys", `{}`, nil) // a default-consistency read includes a read barrier
	}
}

func (fx *fixture) encrypts(id string, spec keyspec.Spec, a keyspec.Algorithm) {
	plaintext := bytes.Repeat([]byte("x"), a.MaxBytes)
	var sealed kmsapi.EncryptResponse
	fx.do(0, "Encrypt", input("KeyId", id, "Plaintext", plaintext, "EncryptionAlgorithm", a.Name), &sealed)
	if *sealed.EncryptionAlgorithm != kmsapi.EncryptionAlgorithmSpec(a.Name) {
		fx.t.Errorf("algorithm %s", *sealed.EncryptionAlgorithm)
	}
	var opened kmsapi.DecryptResponse
	fx.do(1, "Decrypt", input("KeyId", id, "CiphertextBlob", sealed.CiphertextBlob, "EncryptionAlgorithm", a.Name), &opened)
	if !bytes.Equal(opened.Plaintext, plaintext) || *opened.EncryptionAlgorithm != kmsapi.EncryptionAlgorithmSpec(a.Name) {
		fx.t.Errorf("%s: got %d bytes under %s", a.Name, len(opened.Plaintext), *opened.EncryptionAlgorithm)
	}
	if symmetric := spec.Class == keyspec.Symmetric; (opened.KeyMaterialId != nil) != symmetric {
		fx.t.Errorf("KeyMaterialId present: %t", !symmetric)
	}
	sealed.CiphertextBlob[len(sealed.CiphertextBlob)-1] ^= 1
	fx.wantError(kmsapi.InvalidCiphertextException, "Decrypt", input("KeyId", id, "CiphertextBlob", sealed.CiphertextBlob, "EncryptionAlgorithm", a.Name))
	if a.MaxBytes < 4096 {
		fx.wantError(kmsapi.ValidationException, "Encrypt", input("KeyId", id, "Plaintext", append(plaintext, 'x'), "EncryptionAlgorithm", a.Name))
		fx.wantError(kmsapi.ValidationException, "Encrypt", input("KeyId", id, "Plaintext", plaintext, "EncryptionAlgorithm", a.Name, "EncryptionContext", map[string]string{"a": "b"}))
	}
	fx.wantError(kmsapi.DryRunOperationException, "Encrypt", input("KeyId", id, "Plaintext", plaintext, "EncryptionAlgorithm", a.Name, "DryRun", true))
}

func (fx *fixture) signs(id string, a keyspec.Algorithm) {
	for kind, size := range map[string]int{"RAW": a.MaxBytes, "DIGEST": a.DigestBytes, "EXTERNAL_MU": a.MuBytes, "PRE_HASH": a.PreHashBytes} {
		message := bytes.Repeat([]byte("m"), max(1, size))
		request := []any{"KeyId", id, "MessageType", kind, "Message", message, "SigningAlgorithm", a.Name}
		if size == 0 { // the algorithm does not support this message type
			fx.wantError(kmsapi.ValidationException, "Sign", input(request...))
			continue
		}
		var signed kmsapi.SignResponse
		fx.do(0, "Sign", input(request...), &signed)
		request = append(request, "Signature", signed.Signature)
		var verified kmsapi.VerifyResponse
		fx.do(1, "Verify", input(request...), &verified)
		if !*verified.SignatureValid {
			fx.t.Errorf("%s %s: SignatureValid = false, want true", a.Name, kind)
		}
		if *verified.KeyId != *signed.KeyId {
			fx.t.Errorf("%s %s: KeyId of Verify = %q, want %q", a.Name, kind, *verified.KeyId, *signed.KeyId)
		}
		if !strings.HasSuffix(*signed.KeyId, id) {
			fx.t.Errorf("%s %s: KeyId of Sign = %s, want the ARN of %s", a.Name, kind, *signed.KeyId, id)
		}
		fx.wantError(kmsapi.DryRunOperationException, "Verify", input(append(request, "DryRun", true)...))
		message[0] ^= 1
		fx.wantError(kmsapi.KMSInvalidSignatureException, "Verify", input(request...))
		fx.wantError(kmsapi.KMSInvalidSignatureException, "Verify", input(append(request, "DryRun", true)...))
		fx.wantError(kmsapi.DryRunOperationException, "Sign", input(append(request[:8:8], "DryRun", true)...))
		if kind != "RAW" {
			request[5] = message[1:]
			fx.wantError(kmsapi.ValidationException, "Sign", input(request[:8]...))
			fx.wantError(kmsapi.ValidationException, "Verify", input(request...))
		}
	}
}

func (fx *fixture) authenticates(id string, a keyspec.Algorithm) {
	message := []byte("message")
	var out kmsapi.GenerateMacResponse
	fx.do(0, "GenerateMac", input("KeyId", id, "Message", message, "MacAlgorithm", a.Name), &out)
	var verified kmsapi.VerifyMacResponse
	fx.do(1, "VerifyMac", input("KeyId", id, "Message", message, "MacAlgorithm", a.Name, "Mac", out.Mac), &verified)
	if !*verified.MacValid {
		fx.t.Errorf("%s: MacValid = false, want true", a.Name)
	}
	if got, want := *verified.MacAlgorithm, kmsapi.MacAlgorithmSpec(a.Name); got != want {
		fx.t.Errorf("MacAlgorithm = %v, want %v", got, want)
	}
	for _, mac := range [][]byte{out.Mac[1:], append([]byte{out.Mac[0] ^ 1}, out.Mac[1:]...)} {
		fx.wantError(kmsapi.KMSInvalidMacException, "VerifyMac", input("KeyId", id, "Message", message, "MacAlgorithm", a.Name, "Mac", mac))
	}
	fx.wantError(kmsapi.DryRunOperationException, "GenerateMac", input("KeyId", id, "Message", message, "MacAlgorithm", a.Name, "DryRun", true))
	fx.wantError(kmsapi.DryRunOperationException, "VerifyMac", input("KeyId", id, "Message", message, "MacAlgorithm", a.Name, "Mac", out.Mac, "DryRun", true))
}

func (fx *fixture) agrees(id string, spec keyspec.Spec, a keyspec.Algorithm) {
	other := fx.key(spec.Name, keyspec.KeyAgreement)
	fx.syncNodes()
	derive := func(id string, peer []byte) string {
		var out kmsapi.DeriveSharedSecretResponse
		fx.do(1, "DeriveSharedSecret", input("KeyId", id, "KeyAgreementAlgorithm", a.Name, "PublicKey", peer), &out)
		if len(out.SharedSecret) < 32 {
			fx.t.Errorf("the shared secret has %d bytes, want at least 32", len(out.SharedSecret))
		}
		if *out.KeyOrigin != "AWS_KMS" {
			fx.t.Errorf("KeyOrigin = %q, want AWS_KMS", *out.KeyOrigin)
		}
		if got := *out.KeyAgreementAlgorithm; got != "ECDH" {
			fx.t.Errorf("KeyAgreementAlgorithm = %q, want ECDH", got)
		}
		return string(out.SharedSecret)
	}
	mine, theirs := fx.publicKey(id), fx.publicKey(other)
	if derive(id, theirs) != derive(other, mine) {
		fx.t.Errorf("%s: the two sides differ", spec.Name)
	}
	peer, err := x509.ParsePKIXPublicKey(mine)
	if err != nil {
		fx.t.Fatal(err)
	}
	point, err := peer.(*ecdsa.PublicKey).ECDH()
	if err != nil {
		fx.t.Fatal(err)
	}
	outside, err := point.Curve().GenerateKey(rand.Reader)
	if err != nil {
		fx.t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(outside.PublicKey())
	if err != nil {
		fx.t.Fatal(err)
	}
	want, err := outside.ECDH(point)
	if err != nil || derive(id, spki) != string(want) {
		fx.t.Errorf("%s: the other party derives another secret (%v)", spec.Name, err)
	}
	for _, bad := range [][]byte{{1}, mine[:len(mine)-1], x25519(fx.t)} {
		fx.wantError(kmsapi.ValidationException, "DeriveSharedSecret", input("KeyId", id, "KeyAgreementAlgorithm", a.Name, "PublicKey", bad))
		fx.wantError(kmsapi.ValidationException, "DeriveSharedSecret", input("KeyId", id, "KeyAgreementAlgorithm", a.Name, "PublicKey", bad, "DryRun", true))
	}
	fx.wantError(kmsapi.DryRunOperationException, "DeriveSharedSecret", input("KeyId", id, "KeyAgreementAlgorithm", a.Name, "PublicKey", spki, "DryRun", true))
}

func (fx *fixture) encapsulates(id string, spec keyspec.Spec, a keyspec.Algorithm) {
	other := fx.key(spec.Name, keyspec.Encapsulation)
	fx.syncNodes()
	var out kmsapi.EncapsulateResponse
	fx.do(0, "Encapsulate", input("KeyId", id, "EncapsulationAlgorithm", a.Name), &out)
	open := func(id string, ciphertext []byte) []byte {
		var out kmsapi.DecapsulateResponse
		fx.do(1, "Decapsulate", input("KeyId", id, "EncapsulationAlgorithm", a.Name, "SharedSecretCiphertextBlob", ciphertext), &out)
		if len(out.SharedSecret) != 32 {
			fx.t.Errorf("length of the shared secret = %v, want 32", len(out.SharedSecret))
		}
		if !strings.HasSuffix(*out.KeyId, id) {
			fx.t.Errorf("KeyId = %s, want the ARN of %s", *out.KeyId, id)
		}
		if got := *out.EncapsulationAlgorithm; got != "ML_KEM" {
			fx.t.Errorf("EncapsulationAlgorithm = %q, want ML_KEM", got)
		}
		return out.SharedSecret
	}
	if !bytes.Equal(open(id, out.SharedSecretCiphertextBlob), out.SharedSecret) || *out.EncapsulationAlgorithm != "ML_KEM" {
		fx.t.Error("the two sides differ")
	}
	// Decapsulating under the wrong key yields a different but deterministic secret (implicit
	// rejection, FIPS 203).
	rejected := open(other, out.SharedSecretCiphertextBlob)
	if bytes.Equal(rejected, out.SharedSecret) || !bytes.Equal(rejected, open(other, out.SharedSecretCiphertextBlob)) {
		fx.t.Error("implicit rejection returned the real secret or was not deterministic")
	}
	request := []any{"KeyId", id, "EncapsulationAlgorithm", a.Name, "DryRun", true}
	fx.wantError(kmsapi.DryRunOperationException, "Encapsulate", input(request...))
	fx.wantError(kmsapi.DryRunOperationException, "Decapsulate", input(append(request, "SharedSecretCiphertextBlob", out.SharedSecretCiphertextBlob)...))
	fx.wantError(kmsapi.InvalidCiphertextException, "Decapsulate", input(append(request, "SharedSecretCiphertextBlob", out.SharedSecretCiphertextBlob[1:])...))
	fx.wantError(kmsapi.InvalidCiphertextException, "Decapsulate", input(append(request[:4:4], "SharedSecretCiphertextBlob", append(out.SharedSecretCiphertextBlob, 0))...))
}

// x25519 returns an X25519 public key, a curve that no KMS key spec uses.
func x25519(t testing.TB) []byte {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(private.PublicKey())
	if err != nil {
		t.Fatal(err)
	}
	return spki
}

func (fx *fixture) publicKey(id string) []byte {
	fx.t.Helper()
	var out kmsapi.GetPublicKeyResponse
	fx.do(2, "GetPublicKey", input("KeyId", id), &out)
	return out.PublicKey
}

// Signatures verify with the standard library, using the key from GetPublicKey.
func TestSignaturesVerifyLocally(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	message := []byte("to be signed")
	digest256, digest512 := sha256.Sum256(message), sha512.Sum512(message)
	for _, c := range []struct {
		spec, algorithm string
		verify          func(public any, signature []byte) bool
	}{
		{"ECC_NIST_P256", "ECDSA_SHA_256", func(p any, s []byte) bool { return ecdsa.VerifyASN1(p.(*ecdsa.PublicKey), digest256[:], s) }},
		{"ECC_NIST_P521", "ECDSA_SHA_512", func(p any, s []byte) bool { return ecdsa.VerifyASN1(p.(*ecdsa.PublicKey), digest512[:], s) }},
		{"ECC_NIST_EDWARDS25519", "ED25519_SHA_512", func(p any, s []byte) bool { return ed25519.Verify(p.(ed25519.PublicKey), message, s) }},
		{"RSA_2048", "RSASSA_PSS_SHA_256", func(p any, s []byte) bool {
			options := &rsa.PSSOptions{SaltLength: rsa.PSSSaltLengthEqualsHash}
			return rsa.VerifyPSS(p.(*rsa.PublicKey), crypto.SHA256, digest256[:], s, options) == nil
		}},
	} {
		t.Run(c.spec, func(t *testing.T) {
			id := fx.key(c.spec, keyspec.SignVerify)
			var signed kmsapi.SignResponse
			fx.do(0, "Sign", input("KeyId", id, "Message", message, "SigningAlgorithm", c.algorithm), &signed)
			public, err := x509.ParsePKIXPublicKey(fx.publicKey(id))
			if err != nil {
				t.Fatal(err)
			}
			if !c.verify(public, signed.Signature) {
				t.Error("the signature does not verify with the public key")
			}
		})
	}
}

func TestDataKeyPairs(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	id := fx.key(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
	for _, s := range keyspec.All() {
		spec := kmsapi.DataKeyPairSpec(s.Name)
		if s.Class != keyspec.Asymmetric {
			continue // not a valid DataKeyPairSpec
		}
		request := input("KeyId", id, "KeyPairSpec", spec, "EncryptionContext", map[string]string{"for": "test"})
		if !s.In(place.Partition) {
			fx.wantError(kmsapi.UnsupportedOperationException, "GenerateDataKeyPair", request)
			continue
		}
		if spec == "RSA_3072" || spec == "RSA_4096" {
			continue
		}
		var pair kmsapi.GenerateDataKeyPairResponse
		fx.do(1, "GenerateDataKeyPair", request, &pair)
		var opened kmsapi.DecryptResponse
		fx.do(2, "Decrypt", input("CiphertextBlob", pair.PrivateKeyCiphertextBlob, "EncryptionContext", map[string]string{"for": "test"}), &opened)
		if len(opened.Plaintext) == 0 || !bytes.Equal(opened.Plaintext, pair.PrivateKeyPlaintext) {
			t.Errorf("%s: decrypted private key differs from the plaintext", spec)
		}
		if public, err := builtinPublic(s.Name, pair.PrivateKeyPlaintext); err != nil || !bytes.Equal(public, pair.PublicKey) {
			t.Errorf("%s: public and private keys do not match: %v", spec, err)
		}
		var without kmsapi.GenerateDataKeyPairWithoutPlaintextResponse
		fx.do(1, "GenerateDataKeyPairWithoutPlaintext", request, &without)
		fx.do(2, "Decrypt", input("CiphertextBlob", without.PrivateKeyCiphertextBlob, "EncryptionContext", map[string]string{"for": "test"}), &opened)
		if public, err := builtinPublic(s.Name, opened.Plaintext); err != nil || !bytes.Equal(public, without.PublicKey) {
			t.Errorf("%s without plaintext: public and private keys do not match: %v", spec, err)
		}
		if *without.KeyMaterialId == "" {
			t.Errorf("%s without plaintext: KeyMaterialId is empty", spec)
		}
		if *without.KeyPairSpec != spec {
			t.Errorf("KeyPairSpec = %v, want %v", *without.KeyPairSpec, spec)
		}
	}
	fx.wantError(kmsapi.DryRunOperationException, "GenerateDataKeyPair", input("KeyId", id, "KeyPairSpec", "RSA_4096", "DryRun", true))
	hmacKey := fx.key("HMAC_256", keyspec.MAC)
	fx.wantError(kmsapi.InvalidKeyUsageException, "GenerateDataKeyPair", input("KeyId", hmacKey, "KeyPairSpec", "RSA_4096"))
}

func builtinPublic(spec string, pkcs8 []byte) ([]byte, error) {
	m, err := builtin.Set().Import(spec, pkcs8)
	if err != nil {
		return nil, err
	}
	return builtin.Set().PublicKey(spec, m)
}
