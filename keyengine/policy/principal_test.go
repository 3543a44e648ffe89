package policy_test

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestBindIDs checks that a re-created role with the same ARN but a new unique ID matches neither
// Principal nor NotPrincipal.
func TestBindIDs(t *testing.T) {
	const account, role = "arn:aws:iam::111122223333:root", "arn:aws:iam::111122223333:role/app"
	session := func(id string) *policy.Principal {
		return &policy.Principal{Kind: policy.RoleSession, Account: "111122223333", ARN: "arn:aws:sts::111122223333:assumed-role/app/s", Role: role, UserID: id}
	}
	allows := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"` + role + `"},"Action":"kms:*","Resource":"*"}]}`
	denies := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"},
		{"Effect":"Deny","NotPrincipal":{"AWS":["` + account + `","` + role + `","arn:aws:sts::111122223333:assumed-role/app/s"]},"Action":"kms:*","Resource":"*"}]}`
	for _, tt := range []struct {
		text, caller string
		allowed      bool
	}{
		{allows, "AROAFIRST:s", true},
		{allows, "AROASECOND:s", false},
		{allows, "", true},
		{denies, "AROAFIRST:s", true},
		{denies, "AROASECOND:s", false},
	} {
		doc, err := policy.Parse(tt.text)
		if err != nil {
			t.Fatal(err)
		}
		q := &policy.Request{Principal: session(tt.caller), Action: "kms:Decrypt", Resource: policy.Resource{ARN: "arn:aws:kms:us-east-1:111122223333:key/k", Account: "111122223333"}}
		bound := doc.BindIDs(func(arn string) string {
			if arn == role {
				return "AROAFIRST"
			}
			return ""
		})
		if d := policy.Evaluate(q, &policy.Policies{Resource: bound}); d.Allowed != tt.allowed {
			t.Errorf("%q by %s: allowed %t", tt.caller, tt.text, d.Allowed)
		}
		if d := policy.Evaluate(q, &policy.Policies{Resource: doc}); !d.Allowed {
			t.Errorf("%q by %s, without bound IDs: %s", tt.caller, tt.text, d.Reason)
		}
	}
}

func TestFederatedUserMatchesIDOfIssuer(t *testing.T) {
	p := policy.Principal{Kind: policy.FederatedUser, UserID: accountA + ":bob", IssuerID: "AIDANEW"}
	if !p.MatchesID("AIDANEW") || p.MatchesID("AIDAOLD") {
		t.Error("a federated user must have the access of its issuer, but not that of a deleted namesake")
	}
}
