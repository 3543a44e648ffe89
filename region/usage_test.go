package region_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// lastUse flushes every node's key usage, then calls GetKeyLastUsage on node i.
func (fx *fixture) lastUse(i int, key string) (operation, request string, out kmsapi.GetKeyLastUsageResponse) {
	fx.t.Helper()
	for _, r := range fx.nodes {
		r.ReportUses(fx.t.Context())
	}
	fx.do(i, "GetKeyLastUsage", input("KeyId", key), &out)
	if u := out.KeyLastUsage; u.Operation != nil {
		return string(*u.Operation), *u.KmsRequestId, out
	}
	return "", "", out
}

// uses sends a request to node i and checks that it becomes the last recorded use of each key.
func (fx *fixture) uses(i int, operation, body string, out any, keys ...string) {
	fx.t.Helper()
	resp, call, err := fx.call(i, operation, "", body)
	if err != nil {
		fx.t.Fatalf("%s: %v", operation, err)
	}
	if out != nil {
		decodeInto(fx.t.(*testing.T), resp, out)
	}
	for _, key := range keys {
		if op, request, _ := fx.lastUse(0, key); op != operation || request != call.RequestID {
			fx.t.Errorf("after %s by %s the last use of %s is %q by %q", operation, call.RequestID, key, op, request)
		}
	}
}

// Every cryptographic operation updates GetKeyLastUsage, whichever node serves it.
// In real time, a background report could take a use just before the test flushes it, and still be
// in flight when the test reads it.
func TestCryptographyRecordsUsage(t *testing.T) { synctest.Test(t, testCryptographyRecordsUsage) }

func testCryptographyRecordsUsage(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	data, other := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt), fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt)
	signs, mac, agrees := fx.key("ECC_NIST_P256", keyspec.SignVerify), fx.key("HMAC_256", keyspec.MAC), fx.key("ECC_NIST_P256", keyspec.KeyAgreement)
	fx.syncNodes()

	var sealed kmsapi.EncryptResponse
	fx.uses(1, "Encrypt", input("KeyId", data, "Plaintext", []byte("x")), &sealed, data)
	fx.uses(2, "Decrypt", input("CiphertextBlob", sealed.CiphertextBlob), nil, data)
	fx.uses(0, "ReEncrypt", input("CiphertextBlob", sealed.CiphertextBlob, "DestinationKeyId", other), nil, data, other)
	fx.uses(1, "GenerateDataKey", input("KeyId", data, "KeySpec", "AES_256"), nil, data)
	fx.uses(2, "GenerateDataKeyWithoutPlaintext", input("KeyId", data, "KeySpec", "AES_256"), nil, data)
	fx.uses(0, "GenerateDataKeyPair", input("KeyId", data, "KeyPairSpec", "ECC_NIST_P256"), nil, data)
	fx.uses(1, "GenerateDataKeyPairWithoutPlaintext", input("KeyId", data, "KeyPairSpec", "ECC_NIST_P256"), nil, data)

	var signed kmsapi.SignResponse
	fx.uses(1, "Sign", input("KeyId", signs, "Message", []byte("m"), "SigningAlgorithm", "ECDSA_SHA_256"), &signed, signs)
	fx.uses(2, "Verify", input("KeyId", signs, "Message", []byte("m"), "SigningAlgorithm", "ECDSA_SHA_256", "Signature", signed.Signature), nil, signs)
	var code kmsapi.GenerateMacResponse
	fx.uses(1, "GenerateMac", input("KeyId", mac, "Message", []byte("m"), "MacAlgorithm", "HMAC_SHA_256"), &code, mac)
	fx.uses(2, "VerifyMac", input("KeyId", mac, "Message", []byte("m"), "MacAlgorithm", "HMAC_SHA_256", "Mac", code.Mac), nil, mac)
	var public kmsapi.GetPublicKeyResponse
	fx.do(0, "GetPublicKey", input("KeyId", agrees), &public)
	fx.uses(2, "DeriveSharedSecret", input("KeyId", agrees, "KeyAgreementAlgorithm", "ECDH", "PublicKey", public.PublicKey), nil, agrees)

	kem := fx.key("ML_KEM_768", keyspec.Encapsulation)
	fx.syncNodes()
	var encapsulated kmsapi.EncapsulateResponse
	fx.uses(1, "Encapsulate", input("KeyId", kem, "EncapsulationAlgorithm", "ML_KEM"), &encapsulated, kem)
	fx.uses(2, "Decapsulate", input("KeyId", kem, "EncapsulationAlgorithm", "ML_KEM", "SharedSecretCiphertextBlob", encapsulated.SharedSecretCiphertextBlob), nil, kem)

	_, _, of := fx.lastUse(0, data)
	_, _, also := fx.lastUse(0, other)
	if *of.KeyLastUsage.CloudTrailEventId == *also.KeyLastUsage.CloudTrailEventId {
		t.Error("two keys have the same CloudTrailEventId")
	}
}

// Failed requests, dry runs and metadata reads do not count as key usage.
func TestOnlySuccessRecordsUsage(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	data, mac, public := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt), fx.key("HMAC_256", keyspec.MAC), fx.key("ECC_NIST_P256", keyspec.SignVerify)
	fx.syncNodes()
	fx.wantError(kmsapi.DryRunOperationException, "Encrypt", input("KeyId", data, "Plaintext", []byte("x"), "DryRun", true))
	fx.wantError(kmsapi.InvalidKeyUsageException, "GenerateMac", input("KeyId", data, "Message", []byte("m"), "MacAlgorithm", "HMAC_SHA_256"))
	fx.wantError(kmsapi.KMSInvalidMacException, "VerifyMac", input("KeyId", mac, "Message", []byte("m"), "MacAlgorithm", "HMAC_SHA_256", "Mac", []byte("wrong")))
	fx.do(0, "DescribeKey", input("KeyId", data), nil)
	fx.do(0, "GetPublicKey", input("KeyId", public), nil)
	fx.do(0, "GenerateRandom", input("NumberOfBytes", 8), nil)
	for _, key := range []string{data, mac, public} {
		op, _, out := fx.lastUse(1, key)
		if op != "" {
			t.Errorf("key %s: last use = %q, want none", key, op)
		}
		if out.KeyLastUsage == nil {
			t.Errorf("key %s: KeyLastUsage is missing, want an empty one", key)
		}
		if *out.TrackingStartDate != *out.KeyCreationDate {
			t.Errorf("key %s: TrackingStartDate = %v, want %v", key, *out.TrackingStartDate, *out.KeyCreationDate)
		}
	}
}

// A usage report that cannot reach the leader is retried without overwriting a newer use.
func TestUsageReportIsRetried(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	key := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt)
	fx.syncNodes()
	use := func(operation string) string {
		_, call, err := fx.callAt(1, operation, "eventual", input("KeyId", key, "NumberOfBytes", 16, "Plaintext", []byte("x")))
		if err != nil {
			t.Fatal(err)
		}
		return call.RequestID
	}
	use("GenerateDataKeyWithoutPlaintext")
	fx.down.Store(true)
	fx.nodes[1].ReportUses(t.Context())
	want := use("Encrypt")
	fx.nodes[1].ReportUses(t.Context())
	fx.down.Store(false)
	fx.lead(2)
	var op, request string
	until(t.Context(), func() bool { // the new leader may not accept reports yet
		op, request, _ = fx.lastUse(0, key)
		return op != ""
	})
	if op != "Encrypt" || request != want {
		t.Errorf("the last use is %q by %q, want %s", op, request, want)
	}
	if err := fx.nodes[1].RecordUses(t.Context(), []keyengine.Use{}); err == nil || !strings.Contains(err.Error(), "leader") {
		t.Errorf("RecordUses on a follower returned %v, want a leadership error", err)
	}
}

// Nodes report key usage in the background, even for more keys than fit in one command.
func TestUsageIsReportedInBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var keys []string
		for range keyengine.MaxUses + 1 {
			keys = append(keys, fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt))
		}
		fx.syncNodes()
		for _, key := range keys {
			fx.do(1, "Encrypt", input("KeyId", key, "Plaintext", []byte("x")), nil)
		}
		time.Sleep(5 * time.Second) // virtual time
		synctest.Wait()
		for i, key := range keys {
			var out kmsapi.GetKeyLastUsageResponse
			fx.do(2, "GetKeyLastUsage", fmt.Sprintf(`{"KeyId":%q}`, key), &out)
			if out.KeyLastUsage.Operation == nil {
				t.Fatalf("the use of key %d is not known", i)
			}
		}
	})
}
