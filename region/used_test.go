package region_test

import (
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// The node that receives a request writes its audit record, so it needs the report of the leader that
// served it.
func TestUsedReachesTheReceivingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const follower = 1
		fx := newFixture(t)
		fx.lead(0)
		var key kmsapi.CreateKeyResponse
		var grant kmsapi.CreateGrantResponse
		fx.do(0, "CreateKey", `{}`, &key)
		m := key.KeyMetadata
		root := "arn:aws:iam::" + *m.AWSAccountId + ":root"
		fx.do(0, "CreateGrant", jsonOf(t, map[string]any{
			"KeyId": m.Arn, "GranteePrincipal": root, "RetiringPrincipal": root, "Operations": []string{"Decrypt"},
		}), &grant)

		_, call, err := fx.call(follower, "RetireGrant", "", jsonOf(t, map[string]any{"GrantToken": grant.GrantToken}))
		if used := call.Used; err != nil || used.Key.ARN != *m.Arn || used.GrantID != *grant.GrantId {
			t.Errorf("RetireGrant reports %+v, %v", used, err)
		}
		if call.ResponseHeader("X-Meridian-Used") != "" {
			t.Error("the client gets the report")
		}
		_, call, err = fx.call(follower, "Encrypt", "", `{"KeyId":"`+*m.KeyId+`","Plaintext":"eA=="}`)
		used := call.Used.Key
		if err != nil || used.ARN != *m.Arn || hex.EncodeToString(used.MaterialID[:]) != *m.CurrentKeyMaterialId {
			t.Errorf("Encrypt reports %+v, %v", used, err)
		}
	})
}

func TestEncryptionContextLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		var key kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &key)
		id, root := key.KeyMetadata.Arn, "arn:aws:iam::"+*key.KeyMetadata.AWSAccountId+":root"
		var sealed kmsapi.EncryptResponse
		fx.do(0, "Encrypt", jsonOf(t, map[string]any{"KeyId": id, "Plaintext": []byte("x")}), &sealed)
		want := func(operation string, context map[string]string, code string) {
			t.Helper()
			body := jsonOf(t, map[string]any{
				"KeyId": id, "Plaintext": []byte("x"), "NumberOfBytes": 16, "CiphertextBlob": sealed.CiphertextBlob,
				"EncryptionContext": context,
			})
			if got := fx.code(0, operation, body); got != code {
				t.Errorf("%s with %.30q: got %q, want %q", operation, context, got, code)
			}
		}
		ofSize := func(n int) map[string]string { return map[string]string{"k": strings.Repeat("v", n-1)} }
		empty := map[string]string{"tenant": ""}
		for _, operation := range []string{"Encrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext"} {
			want(operation, ofSize(8150), "")
			want(operation, ofSize(8151), kmsapi.ValidationException)
			want(operation, empty, kmsapi.ValidationException)
			want(operation, map[string]string{"": "v"}, "")
		}
		// What earlier releases accepted gets as far as the comparison with the ciphertext.
		want("Decrypt", empty, kmsapi.InvalidCiphertextException)
		want("Decrypt", ofSize(8192), kmsapi.InvalidCiphertextException)
		want("Decrypt", ofSize(8193), kmsapi.ValidationException)

		fx.do(0, "CreateGrant", jsonOf(t, map[string]any{
			"KeyId": id, "GranteePrincipal": root, "Operations": []string{"Encrypt"},
			"Constraints": map[string]any{"EncryptionContextSubset": map[string]string{"Tenant": ""}},
		}), nil)
		want("Encrypt", empty, "")
		want("Encrypt", map[string]string{"other": ""}, kmsapi.ValidationException)
	})
}
