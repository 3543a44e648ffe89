package keyengine_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestAliasEventualConsistency checks that a new alias is briefly missing and that an updated alias
// briefly resolves to its previous key. Alias writes see the latest state.
func TestAliasEventualConsistency(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	if _, err := w.decide(s, account, keyengine.RaiseLevel{Level: keyengine.Level13}); err != nil {
		t.Fatal(err)
	}
	f := w.caller(t, policy.User, "user/admin", account, nil, allow("kms:*", "*"))
	f.Asker.UnseenAlias = func(in, name string, age int64) bool {
		if in != account || name != "alias/orders" {
			t.Errorf("unexpected lookup of %s in account %s", name, in)
		}
		return age < 5000
	}
	call := func(op, body string) any {
		t.Helper()
		f.Now = w.now
		reply, err := w.attempt(t, s, f, op, body)
		if err != nil {
			t.Fatalf("%s %s: %v", op, body, err)
		}
		return reply
	}
	leads := func(when, to string) {
		t.Helper()
		f.Now = w.now
		reply, err := w.attempt(t, s, f, "DescribeKey", `{"KeyId":"alias/orders"}`)
		switch {
		case to == "" && codeOf(err) != kmsapi.NotFoundException:
			t.Errorf("%s: %v %v", when, reply, err)
		case to != "" && (err != nil || *reply.(*kmsapi.DescribeKeyResponse).KeyMetadata.KeyId != to):
			t.Errorf("%s: %+v %v, not %s", when, reply, err, to)
		}
	}
	first := *call("CreateKey", `{}`).(*kmsapi.CreateKeyResponse).KeyMetadata.KeyId
	second := *call("CreateKey", `{}`).(*kmsapi.CreateKeyResponse).KeyMetadata.KeyId
	call("CreateAlias", `{"AliasName":"alias/orders","TargetKeyId":"`+first+`"}`)
	leads("just created", "")
	w.now += 5000
	leads("creation visible", first)
	call("UpdateAlias", `{"AliasName":"alias/orders","TargetKeyId":"`+second+`"}`)
	leads("just updated", first)
	w.now += 5000
	leads("update visible", second)
}
