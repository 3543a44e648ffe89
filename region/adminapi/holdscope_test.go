package adminapi

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestHoldScope(t *testing.T) {
	const owner, other, key = "111122223333", "444455556666", "1234abcd-12ab-34cd-56ef-1234567890ab"
	scope := &HoldScope{Names: map[string]map[string][]string{
		"us-east-1": {owner: {key, "alias/a"}},
		"eu-west-1": {owner: {AnyName}},
	}}
	for _, c := range []struct {
		region, account, operation, body string
		want                             bool
	}{
		{"us-east-1", owner, "Encrypt", `{"KeyId":"alias\/a"}`, true},
		{"us-east-1", "", "Encrypt", `{"KeyId":"alias/a"}`, true},
		{"us-east-1", other, "Encrypt", `{"KeyId":"alias/a"}`, false},
		{"us-east-1", other, "Encrypt", `{"KeyId":"arn:aws:kms:us-east-1:` + owner + `:alias/a"}`, true},
		{"us-east-1", owner, "Encrypt", `{"KeyId":"arn:aws:kms:us-east-1:` + other + `:alias/a"}`, false},
		{"us-east-1", owner, "Encrypt", `{"KeyId":`, false},
		{"us-east-1", owner, "ReEncrypt", `{"DestinationKeyId":"` + key + `"}`, true},
		{"us-east-1", owner, "UpdateAlias", `{"AliasName":"alias/b","TargetKeyId":"` + key + `"}`, true},
		{"us-east-1", owner, "CreateKey", `{"Tags":[{"TagKey":"_custom_id_","TagValue":"` + key + `"}]}`, true},
		{"us-east-1", owner, "ListAliases", `{}`, true},
		{"us-east-1", owner, "ListAliases", `{"KeyId":"mrk-1234abcd12ab34cd56ef1234567890ab"}`, false},
		{"us-east-1", other, "ListKeys", `{}`, false},
		{"us-east-1", other, "ListRetirableGrants", `{}`, true},
		{"us-east-1", owner, "AssumeRole", `{}`, false},
		{"us-west-2", owner, "ListKeys", `{}`, false},
		{"eu-west-1", owner, "Encrypt", `{"KeyId":"alias/b"}`, true},
		{"eu-west-1", owner, "GenerateRandom", `{}`, false},
	} {
		op, _ := kmsapi.Lookup(c.operation)
		if got := scope.Covers(c.region, c.account, op, []byte(c.body)); got != c.want {
			t.Errorf("Covers(%s, %s, %s, %s) = %t, want %t", c.region, c.account, c.operation, c.body, got, c.want)
		}
	}
}
