package node_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestKeyUsageReachesEveryNode checks that GetKeyLastUsage on every node eventually reflects a use
// on any node, leader or follower.
func TestKeyUsageReachesEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		ctx, id, names := t.Context(), create(c, kms.CreateKeyInput{}).KeyId, c.File.Regions[0].Names()
		last := func(name string) *types.KeyLastUsageData {
			return must(c.Client(name).GetKeyLastUsage(ctx, &kms.GetKeyLastUsageInput{KeyId: id}))(t).KeyLastUsage
		}
		if u := last(east); u == nil || u.Operation != "" || u.Timestamp != nil {
			t.Errorf("last usage of an unused key: %+v", u)
		}
		var blob []byte
		for i, use := range []struct {
			operation types.KeyLastUsageTrackingOperation
			call      func(*kms.Client)
		}{
			{types.KeyLastUsageTrackingOperationEncrypt, func(client *kms.Client) {
				blob = must(client.Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("x")}))(t).CiphertextBlob
			}},
			{types.KeyLastUsageTrackingOperationDecrypt, func(client *kms.Client) {
				must(client.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: blob}))(t)
			}},
			{types.KeyLastUsageTrackingOperationGenerateDataKey, func(client *kms.Client) {
				must(client.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: id, KeySpec: types.DataKeySpecAes256}))(t)
			}},
		} {
			use.call(c.Client(names[i]))
			time.Sleep(time.Minute)
			for _, other := range names {
				if u := last(other); u.Operation != use.operation || u.KmsRequestId == nil || u.CloudTrailEventId == nil {
					t.Errorf("after %s on %s, %s reports %+v", use.operation, names[i], other, u)
				}
			}
		}
	})
}
