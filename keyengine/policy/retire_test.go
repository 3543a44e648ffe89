package policy_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// The expected results come from the KMS Developer Guide, "Retiring and revoking grants".
func TestRetire(t *testing.T) {
	iam := must(t)(policy.ParseIdentity(`{"Statement":{"Effect":"Allow","Action":"kms:RetireGrant","Resource":"*"}}`))
	denies := must(t)(policy.ParseIdentity(`{"Statement":{"Effect":"Deny","Action":"kms:RetireGrant","Resource":"*"}}`))
	reads := must(t)(policy.ParseIdentity(`{"Statement":{"Effect":"Allow","Action":"kms:Describe*","Resource":"*"}}`))
	everyone := must(t)(policy.Parse(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}`))
	nobody := must(t)(policy.Parse(`{"Statement":{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}}`))
	const rootA, rootB = "arn:aws:iam::" + accountA + ":root", "arn:aws:iam::" + accountB + ":root"
	alice, app := caller("A/user/alice").ARN, caller("A/role/app").ARN
	foreignRole, foreignSession := caller("B/role/app").ARN, caller("B/session/app/one").ARN
	limited := policy.Policies{Session: []policy.Attached{{Document: reads}}}
	for _, c := range []struct {
		name, who string
		grant     policy.Retirement
		policies  policy.Policies
		want      policy.Reason
	}{
		{"its retiring principal", "A/user/alice", policy.Retirement{Retiring: alice}, policy.Policies{}, policy.ByGrant},
		{"a session of the retiring role", "A/session/app/one", policy.Retirement{Retiring: app}, policy.Policies{}, policy.ByGrant},
		{"the same, held back by its session policy", "A/session/app/one", policy.Retirement{Retiring: app}, policy.Policies{Session: []policy.Attached{{Document: reads}}}, policy.NoSession},
		{"its grantee, if it holds RetireGrant", "A/user/alice", policy.Retirement{Grantee: alice, ByGrantee: true}, policy.Policies{}, policy.ByGrant},
		{"its grantee, if not", "A/user/alice", policy.Retirement{Grantee: alice}, policy.Policies{}, policy.NoResource},
		{"the account that made it", "A/root", policy.Retirement{Issuer: rootA}, policy.Policies{}, policy.ByGrant},
		{"another account", "B/root", policy.Retirement{Issuer: rootA}, policy.Policies{}, policy.NoResource},
		{"a user whom the account allows", "A/user/carol", policy.Retirement{Issuer: rootA}, policy.Policies{Identity: []policy.Attached{{Document: iam}}}, policy.ByGrant},
		{"a user whom the account does not allow", "A/user/carol", policy.Retirement{Issuer: rootA}, policy.Policies{}, policy.NoIdentity},
		{"a user whom the retiring account allows", "B/user/eve", policy.Retirement{Retiring: rootB, Issuer: rootA}, policy.Policies{Identity: []policy.Attached{{Document: iam}}}, policy.ByGrant},
		{"a user whom an unrelated account allows", "B/user/eve", policy.Retirement{Issuer: rootA}, policy.Policies{Identity: []policy.Attached{{Document: iam}}}, policy.NoResource},
		// Recorded at AWS in September 2026.
		{"a retiring session of another account", "B/session/app/one", policy.Retirement{Retiring: foreignSession, Issuer: rootA}, policy.Policies{}, policy.NoIdentity},
		{"the same, with a session policy", "B/session/app/one", policy.Retirement{Retiring: foreignSession, Issuer: rootA}, limited, policy.NoIdentity},
		{"a grantee role of another account", "B/session/app/one", policy.Retirement{Grantee: foreignRole, ByGrantee: true, Issuer: rootA}, policy.Policies{}, policy.NoIdentity},
		{"the same, with a session policy", "B/session/app/one", policy.Retirement{Grantee: foreignRole, ByGrantee: true, Issuer: rootA}, limited, policy.NoSession},

		{"a retiring role of the issuing account", "B/session/app/one", policy.Retirement{Retiring: foreignRole, Issuer: rootB}, policy.Policies{}, policy.ByGrant},
		{"a user whom the key policy allows", "A/user/carol", policy.Retirement{Retiring: alice}, policy.Policies{Resource: everyone}, policy.NoResource},
		{"a retiring principal whom the key policy denies", "A/user/alice", policy.Retirement{Retiring: alice}, policy.Policies{Resource: nobody}, policy.ByGrant},
		{"a retiring principal whom a policy denies", "A/user/alice", policy.Retirement{Retiring: alice}, policy.Policies{Identity: []policy.Attached{{Document: denies}}}, policy.ExplicitDeny},
	} {
		r := &policy.Request{Principal: caller(c.who), Action: "kms:RetireGrant", Resource: policy.Resource{ARN: "arn:aws:kms:us-east-1:111122223333:key/x", Account: accountA}}
		c.policies.Retirement = &c.grant
		if got := policy.Evaluate(r, &c.policies); got.Reason != c.want || got.Allowed != (c.want == policy.ByGrant) {
			t.Errorf("%s: %v, want %v", c.name, got.Reason, c.want)
		}
	}
}
