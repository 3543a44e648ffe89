package region_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"
	"hash"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Data that a client encrypts locally with an RSA public key can be decrypted and re-encrypted by
// KMS.
func TestClientEncryptedCiphertexts(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	bare, blob := fx.key("RSA_2048", keyspec.EncryptDecrypt), fx.key(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
	fx.syncNodes()
	public, err := x509.ParsePKIXPublicKey(fx.publicKey(bare))
	if err != nil {
		t.Fatal(err)
	}
	for algorithm, h := range map[string]hash.Hash{"RSAES_OAEP_SHA_1": sha1.New(), "RSAES_OAEP_SHA_256": sha256.New()} {
		sealed, err := rsa.EncryptOAEP(h, rand.Reader, public.(*rsa.PublicKey), []byte("from outside"), nil)
		if err != nil {
			t.Fatal(err)
		}
		var opened kmsapi.DecryptResponse
		fx.do(1, "Decrypt", input("KeyId", bare, "CiphertextBlob", sealed, "EncryptionAlgorithm", algorithm), &opened)
		if string(opened.Plaintext) != "from outside" {
			t.Errorf("%s: plaintext = %q, want %q", algorithm, opened.Plaintext, "from outside")
		}
		var moved kmsapi.ReEncryptResponse
		fx.do(1, "ReEncrypt", input("SourceKeyId", bare, "SourceEncryptionAlgorithm", algorithm, "CiphertextBlob", sealed,
			"DestinationKeyId", blob, "DestinationEncryptionContext", map[string]string{"a": "b"}), &moved)
		if moved.SourceKeyMaterialId != nil {
			t.Errorf("%s: SourceKeyMaterialId = %s, want none", algorithm, *moved.SourceKeyMaterialId)
		}
		if moved.DestinationKeyMaterialId == nil {
			t.Errorf("%s: ReEncrypt returned no DestinationKeyMaterialId", algorithm)
		}
		if got, want := *moved.SourceEncryptionAlgorithm, kmsapi.EncryptionAlgorithmSpec(algorithm); got != want {
			t.Errorf("%s: SourceEncryptionAlgorithm = %v, want %v", algorithm, got, want)
		}
		fx.do(2, "Decrypt", input("CiphertextBlob", moved.CiphertextBlob, "EncryptionContext", map[string]string{"a": "b"}), &opened)
		if string(opened.Plaintext) != "from outside" {
			t.Errorf("%s, moved: %q", algorithm, opened.Plaintext)
		}
		fx.do(0, "ReEncrypt", input("CiphertextBlob", moved.CiphertextBlob, "SourceEncryptionContext", map[string]string{"a": "b"},
			"DestinationKeyId", bare, "DestinationEncryptionAlgorithm", algorithm), &moved)
		fx.do(1, "Decrypt", input("KeyId", bare, "CiphertextBlob", moved.CiphertextBlob, "EncryptionAlgorithm", algorithm), &opened)
		if string(opened.Plaintext) != "from outside" {
			t.Errorf("%s, moved back: %q", algorithm, opened.Plaintext)
		}

		// An asymmetric ciphertext has no header, so the request must name both the key and the
		// algorithm.
		fx.wantError(kmsapi.ValidationException, "Decrypt", input("CiphertextBlob", sealed, "EncryptionAlgorithm", algorithm))
		fx.wantError(kmsapi.InvalidCiphertextException, "Decrypt", input("KeyId", bare, "CiphertextBlob", sealed))
		fx.wantError(kmsapi.InvalidKeyUsageException, "Decrypt", input("KeyId", blob, "CiphertextBlob", sealed, "EncryptionAlgorithm", algorithm))
		fx.wantError(kmsapi.InvalidCiphertextException, "Decrypt", input("KeyId", blob, "CiphertextBlob", sealed))
		fx.wantError(kmsapi.ValidationException, "Decrypt", input("KeyId", bare, "CiphertextBlob", sealed, "EncryptionAlgorithm", algorithm, "EncryptionContext", map[string]string{"a": "b"}))
		fx.wantError(kmsapi.DryRunOperationException, "Decrypt", input("KeyId", bare, "CiphertextBlob", sealed, "EncryptionAlgorithm", algorithm, "DryRun", true))
		fx.wantError(kmsapi.DryRunOperationException, "Decrypt", input("KeyId", bare, "EncryptionAlgorithm", algorithm, "DryRun", true, "DryRunModifiers", []string{"IGNORE_CIPHERTEXT"}))
	}
	var sealed kmsapi.EncryptResponse
	fx.do(0, "Encrypt", input("KeyId", blob, "Plaintext", make([]byte, 300)), &sealed)
	fx.wantError(kmsapi.ValidationException, "ReEncrypt", input("CiphertextBlob", sealed.CiphertextBlob, "DestinationKeyId", bare, "DestinationEncryptionAlgorithm", "RSAES_OAEP_SHA_1"))
	// A symmetric ciphertext must not decrypt under an asymmetric key.
	fx.wantError(kmsapi.InvalidCiphertextException, "Decrypt", input("KeyId", bare, "CiphertextBlob", sealed.CiphertextBlob, "EncryptionAlgorithm", "RSAES_OAEP_SHA_1"))
}

// Each change to a key evicts its cached material. Concurrent operations must still return correct
// results.
func TestUseDuringKeyChanges(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	id := fx.key("HMAC_256", keyspec.MAC)
	fx.syncNodes()
	var users sync.WaitGroup
	stop := make(chan struct{})
	var done atomic.Int64
	for i := range 3 {
		users.Go(func() {
			var first string
			for n := 0; ; n++ {
				select {
				case <-stop:
					return
				default:
				}
				out, _, err := fx.call(i, "GenerateMac", "", input("KeyId", id, "Message", []byte("m"), "MacAlgorithm", "HMAC_SHA_256"))
				switch {
				case code(err) == kmsapi.DisabledException, code(err) == kmsapi.KMSInternalException: // the read barrier can time out under load
				case err != nil:
					t.Errorf("node %d: %v", i+1, err)
					return
				default:
					mac := string(out.(*kmsapi.GenerateMacResponse).Mac)
					if first == "" {
						first = mac
					}
					if mac != first {
						t.Errorf("node %d: different MAC for the same message", i+1)
						return
					}
					done.Add(1)
				}
			}
		})
	}
	// Keep toggling the key until enough MACs have succeeded, however slowly the goroutines are
	// scheduled.
	for changes := 0; !t.Failed() && (changes < 25 || done.Load() < 25); changes++ {
		fx.do(0, "DisableKey", input("KeyId", id), nil)
		fx.do(0, "EnableKey", input("KeyId", id), nil)
	}
	close(stop)
	users.Wait()
}

// A long-running cryptographic operation must not block applying the log, even for a change to the
// same key.
func TestKeyInUseDoesNotBlockApply(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	id := fx.key("HMAC_256", keyspec.MAC)
	call := &kmsapi.Call{Caller: kmsapi.Principal{Account: "000000000000"}, Auth: (*keyengine.AuthRequest)(nil)}
	err := fx.nodes[0].WhileUsing(call, id, func() { fx.do(0, "DisableKey", input("KeyId", id), nil) })
	if err != nil {
		t.Error(err)
	}
}
