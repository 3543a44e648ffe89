package region_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Concurrent first uses of an AWS managed alias, on different nodes, create exactly one key.
func TestManagedAliasCreatesOneKey(t *testing.T) {
	fx := newFixture(t)
	fx.lead(0)
	ids := make([]string, 9)
	var wg sync.WaitGroup
	for i := range ids {
		wg.Go(func() {
			out, _, err := fx.call(i%3, "DescribeKey", "", `{"KeyId":"alias/aws/s3"}`)
			if err != nil {
				t.Errorf("call %d: %v", i, err)
				return
			}
			var described kmsapi.DescribeKeyResponse
			decodeInto(t, out, &described)
			if m := described.KeyMetadata; *m.KeyManager != "AWS" || *m.KeyState != "Enabled" || *m.MultiRegion {
				t.Errorf("call %d: %s", i, asText(m))
			}
			ids[i] = *described.KeyMetadata.KeyId
		})
	}
	wg.Wait()
	var keys kmsapi.ListKeysResponse
	fx.do(0, "ListKeys", `{}`, &keys)
	for i, id := range ids {
		if len(keys.Keys) != 1 || id != *keys.Keys[0].KeyId {
			t.Errorf("call %d: key %s of %s", i, id, asText(keys))
		}
	}
}

// Cryptographic operations also create AWS managed keys on first use.
func TestCryptographyCreatesManagedKeys(t *testing.T) {
	fx := newDropInFixture(t)
	fx.lead(0)
	key := fx.key("SYMMETRIC_DEFAULT", keyspec.EncryptDecrypt)
	fx.syncNodes()
	var sealed kmsapi.EncryptResponse
	fx.uses(0, "Encrypt", input("KeyId", "arn:aws:kms:us-east-1:000000000000:alias/aws/ebs", "Plaintext", []byte("x")), &sealed)
	var moved kmsapi.ReEncryptResponse
	fx.uses(1, "ReEncrypt", input("CiphertextBlob", sealed.CiphertextBlob, "DestinationKeyId", "alias/aws/rds"), &moved)
	var opened kmsapi.DecryptResponse
	fx.do(2, "Decrypt", input("CiphertextBlob", moved.CiphertextBlob, "KeyId", "alias/aws/rds"), &opened)
	if string(opened.Plaintext) != "x" || *opened.KeyId == *sealed.KeyId {
		t.Errorf("decrypted %q under %s", opened.Plaintext, *opened.KeyId)
	}
	for _, alias := range []string{"alias/aws/sqs", "alias/aws/sns"} {
		fx.do(1, "GenerateDataKey", input("KeyId", alias, "KeySpec", "AES_128"), nil)
		fx.wantError(kmsapi.ValidationException, "GenerateDataKey", input("KeyId", alias, "KeySpec", "RSA_2048")) // a KMS key spec, not a data key spec
	}
	fx.wantError(kmsapi.DryRunOperationException, "Encrypt", input("KeyId", "alias/aws/ssm", "Plaintext", []byte("x"), "DryRun", true))
	fx.wantError(kmsapi.NotFoundException, "Encrypt", input("KeyId", "alias/aws/none", "Plaintext", []byte("x")))
	fx.wantError(kmsapi.NotFoundException, "GetPublicKey", input("KeyId", "alias/aws/acm"))
	var keys kmsapi.ListKeysResponse
	fx.do(0, "ListKeys", `{}`, &keys)
	if len(keys.Keys) != 6 {
		t.Errorf("%d keys beside %s: %s", len(keys.Keys)-1, key, asText(keys))
	}
	fx.wantError(kmsapi.AccessDeniedException, "DisableKey", input("KeyId", *sealed.KeyId))
}

// Without a reachable leader, existing AWS managed keys still work, but creating one fails with a
// retryable error.
func TestManagedAliasWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time skips the leader timeout
		fx := newDropInFixture(t)
		fx.lead(0)
		fx.do(1, "DescribeKey", `{"KeyId":"alias/aws/s3"}`, nil)
		fx.syncNodes()
		fx.down.Store(true)
		if _, _, err := fx.callAt(1, "Encrypt", "eventual", input("KeyId", "alias/aws/s3", "Plaintext", []byte("x"))); err != nil {
			t.Error(err)
		}
		if _, _, err := fx.call(1, "Encrypt", "", input("KeyId", "alias/aws/ebs", "Plaintext", []byte("x"))); code(err) != kmsapi.KMSInternalException {
			t.Errorf("managed key creation without a leader returned %v, want KMSInternalException", err)
		}
	})
}
