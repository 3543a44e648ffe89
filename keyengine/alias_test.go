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
	f := w.caller(t, policy.User, "user/admin", account, nil, allow("kms:*", "*"))
	f.Auth.HideAlias = func(in, name string, age int64) bool {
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

// A request reads the clock before the state, so an alias or a grant can be newer than its clock.
func TestChangeAfterRequestClockHasAgeZero(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateAlias", `{"AliasName":"alias/a","TargetKeyId":"$k1"}`)
	w.must(t, "us-east-1", "CreateGrant",
		`{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/u","Operations":["Encrypt"]}`)

	for _, c := range []struct {
		aliasLag, grantLag int64
		want               string
	}{
		{0, 0, ""},
		{1, 0, kmsapi.NotFoundException},
		{0, 1, kmsapi.AccessDeniedException},
	} {
		f := w.caller(t, policy.User, "user/u", account, nil, allow("kms:DescribeKey", "*"))
		f.Now = w.now - 5
		f.Auth.HideAlias = func(_, _ string, age int64) bool { return age < c.aliasLag }
		f.Auth.HideGrant = func(_ keyengine.GrantRef, age int64) bool { return age < c.grantLag }
		err := w.try(t, s, f, "Encrypt", `{"KeyId":"alias/a","Plaintext":"eA=="}`)
		if got := codeOf(err); got != c.want {
			t.Errorf("with lags of %d ms for aliases and %d ms for grants: error %q, want %q",
				c.aliasLag, c.grantLag, got, c.want)
		}
	}
}
