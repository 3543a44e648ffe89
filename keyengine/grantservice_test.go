package keyengine_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

const (
	logs   = "logs.amazonaws.com"
	orders = "arn:aws:logs:us-east-1:111122223333:log-group:orders"
	bills  = "arn:aws:logs:us-east-1:111122223333:log-group:bills"
)

// service returns Facts for an AWS service principal that acts on behalf of the resource source.
func (fx *fixture) service(t *testing.T, name, source string) keyengine.Facts {
	f := fx.caller(t, policy.Service, "", "", nil)
	f.Auth.Caller = &policy.Principal{Kind: policy.Service, ARN: name, Service: name}
	f.Caller.ARN = name
	f.Auth.Overrides = policy.Values{"aws:sourcearn": {source}}
	return f
}

// TestServiceGrants checks that a grant's SourceArn constraint restricts service principals but not
// other callers.
func TestServiceGrants(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	const operations = `"Operations":["Encrypt","DescribeKey","ReEncryptFrom","CreateGrant","RetireGrant"]`
	for _, source := range []string{orders, bills} {
		w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteeServicePrincipal":"`+logs+`","RetiringServicePrincipal":"sns.amazonaws.com",`+operations+`,"Constraints":{"SourceArn":"`+source+`"}}`)
	}
	w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/u",`+operations+`,"Constraints":{"SourceArn":"`+orders+`"}}`)
	key := "arn:aws:kms:us-east-1:111122223333:key/$k1"
	encrypt, describe := `{"KeyId":"`+key+`","Plaintext":"eA=="}`, `{"KeyId":"`+key+`"}`
	child := func(source string) string {
		return `{"KeyId":"` + key + `","GranteeServicePrincipal":"` + logs + `","RetiringServicePrincipal":"` + logs + `","Operations":["Encrypt"],"Constraints":{"SourceArn":"` + source + `"}}`
	}
	forOrders, user := w.service(t, logs, orders), w.caller(t, policy.User, "user/u", account, nil)
	for _, c := range []struct {
		what     string
		who      keyengine.Facts
		op, body string
		allowed  bool
	}{
		{"for one of its resources", forOrders, "Encrypt", encrypt, true},
		{"for the other", w.service(t, logs, bills), "Encrypt", encrypt, true},
		{"DescribeKey", forOrders, "DescribeKey", describe, true},
		{"for a third", w.service(t, logs, orders+"2"), "Encrypt", encrypt, false},
		{"DescribeKey for a third", w.service(t, logs, orders+"2"), "DescribeKey", describe, false},
		{"without a source", w.service(t, logs, ""), "Encrypt", encrypt, false},
		{"operation not in the grant", forOrders, "GenerateDataKey", `{"KeyId":"` + key + `","KeySpec":"AES_256"}`, false},
		{"another key", forOrders, "Encrypt", strings.Replace(encrypt, "$k1", "$k2", 1), false},
		{"another service", w.service(t, "sns.amazonaws.com", orders), "Encrypt", encrypt, false},
		{"a user calls without a source", user, "Encrypt", encrypt, true},
		{"another user", w.caller(t, policy.User, "user/v", account, nil), "Encrypt", encrypt, false},
		{"child grant for the same resource", forOrders, "CreateGrant", child(orders), true},
		{"child grant for another resource", forOrders, "CreateGrant", child(bills), false},
		{"the retiring service may not use it", w.service(t, "sns.amazonaws.com", ""), "Encrypt", encrypt, false},
		{"the retiring service lists it", w.service(t, "sns.amazonaws.com", ""), "ListRetirableGrants", `{"RetiringServicePrincipal":"sns.amazonaws.com"}`, true},
		{"another service does not", forOrders, "ListRetirableGrants", `{"RetiringServicePrincipal":"sns.amazonaws.com"}`, false},
		{"nor does a user", w.caller(t, policy.Root, "root", account, nil), "ListRetirableGrants", `{"RetiringServicePrincipal":"sns.amazonaws.com"}`, false},
		{"a user does not filter by services", w.caller(t, policy.Root, "root", account, nil), "ListGrants", `{"KeyId":"$k1","GranteeServicePrincipal":"` + logs + `"}`, false},
		{"the retiring service needs no source", w.service(t, "sns.amazonaws.com", ""), "RetireGrant", `{"KeyId":"` + key + `","GrantId":"$g1"}`, true},
		{"the grantee retires the other", w.service(t, logs, ""), "RetireGrant", `{"KeyId":"` + key + `","GrantId":"$g2"}`, true},
	} {
		err := w.try(t, s, c.who, c.op, c.body)
		if c.allowed && err != nil {
			t.Errorf("%s: %s returned %v, want success", c.what, c.op, err)
		}
		if !c.allowed && codeOf(err) != kmsapi.AccessDeniedException {
			t.Errorf("%s: %s returned %v, want AccessDeniedException", c.what, c.op, err)
		}
	}
	w.check(t)
}

// TestServiceConditionKeys checks the condition keys for service grants, policy names and key
// usage.
func TestServiceConditionKeys(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{"KeySpec":"ML_KEM_512","KeyUsage":"ENCAPSULATE_DECAPSULATE"}`)
	grant := `{"KeyId":"$k1","DryRun":true,"GranteeServicePrincipal":"` + logs + `","RetiringServicePrincipal":"sns.amazonaws.com","Operations":["Decrypt"],"Constraints":{"SourceArn":"` + orders + `"}}`
	for _, c := range []struct{ condition, op, body string }{
		{`{"StringEquals":{"kms:GranteeServicePrincipal":"` + logs + `"}}`, "CreateGrant", grant},
		{`{"StringEquals":{"kms:RetiringServicePrincipal":"sns.amazonaws.com"}}`, "CreateGrant", grant},
		{`{"ArnLike":{"kms:GrantConstraintSourceArn":"arn:aws:logs:*:111122223333:log-group:*"}}`, "CreateGrant", grant},
		{`{"Null":{"kms:GranteePrincipal":"true","kms:GrantConstraintType":"true"}}`, "CreateGrant", grant},
		{`{"StringEquals":{"kms:EncapsulationAlgorithm":"ML_KEM"}}`, "Encapsulate", `{"KeyId":"$k2","EncapsulationAlgorithm":"ML_KEM"}`},
		{`{"StringEquals":{"kms:PolicyName":"default"}}`, "GetKeyPolicy", `{"KeyId":"$k1"}`},
		{`{"StringEquals":{"kms:PolicyName":"default"}}`, "PutKeyPolicy", `{"KeyId":"$k1","PolicyName":"default","Policy":"` + quote(delegatingPolicy()) + `"}`},
		{`{"Null":{"kms:PolicyName":"true"}}`, "DescribeKey", `{"KeyId":"$k1"}`},
		{`{"NumericEquals":{"kms:TrailingDaysWithoutKeyUsage":"0"}}`, "DisableKey", `{"KeyId":"$k1"}`},
		{`{"Null":{"kms:TrailingDaysWithoutKeyUsage":"true"}}`, "EnableKey", `{"KeyId":"$k1"}`},
	} {
		for allowed, effect := range map[bool]string{true: "Allow", false: "Deny"} {
			iam := []string{`{"Effect":"` + effect + `","Action":"kms:*","Resource":"*","Condition":` + c.condition + `}`}
			if !allowed {
				iam = append(iam, allow("kms:*", "*"))
			}
			err := w.try(t, s, w.caller(t, policy.User, "user/u", account, nil, iam...), c.op, c.body)
			if allowed && err != nil && codeOf(err) != kmsapi.DryRunOperationException {
				t.Errorf("%s %s: %s returned %v, want it allowed", effect, c.condition, c.op, err)
			}
			if !allowed && codeOf(err) != kmsapi.AccessDeniedException {
				t.Errorf("%s %s: %s returned %v, want AccessDeniedException", effect, c.condition, c.op, err)
			}
		}
	}
}

// TestDaysWithoutUse checks that kms:TrailingDaysWithoutKeyUsage counts whole days since the last
// use or since creation.
func TestDaysWithoutUse(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	idle := func(days string) bool {
		who := w.caller(t, policy.User, "user/u", account, nil, `{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{"NumericEquals":{"kms:TrailingDaysWithoutKeyUsage":"`+days+`"}}}`)
		return w.try(t, s, who, "DisableKey", `{"KeyId":"$k1"}`) == nil
	}
	const day = 24 * 60 * 60 * 1000
	w.now += 90*day - 1
	if !idle("89") {
		t.Error("an unused key must count days from its creation")
	}
	use := keyengine.Use{Account: account, KeyID: w.names["$k1"], Operation: "Encrypt", At: w.time(s), RequestID: "r"}
	if _, err := w.decide(s, "", keyengine.RecordUse{Uses: []keyengine.Use{use}}); err != nil {
		t.Fatal(err)
	}
	w.now += 2 * day
	if !idle("2") {
		t.Error("a use must reset the day count")
	}
}

func TestListGrantsKeepsServiceFields(t *testing.T) {
	const (
		plain     = "Principal"
		service   = "ServicePrincipal"
		sourceARN = `,"Constraints":{"SourceArn":"` + orders + `"}`
	)
	type fields struct{ grantee, retiring string }
	fieldOf := func(servicePrincipal *string) string {
		if servicePrincipal != nil {
			return service
		}
		return plain
	}
	for _, tt := range []struct {
		named       fields
		constraints string
		atLevel18   fields
	}{
		{fields{plain, plain}, "", fields{plain, plain}},
		{fields{plain, service}, "", fields{plain, plain}},
		{fields{plain, plain}, sourceARN, fields{service, service}},
		{fields{plain, service}, sourceARN, fields{service, service}},
		{fields{service, plain}, sourceARN, fields{service, service}},
		{fields{service, service}, sourceARN, fields{service, service}},
	} {
		request := fmt.Sprintf(`{"KeyId":"$k1","Name":"n","Operations":["Decrypt"],"Grantee%s":%q,"Retiring%s":%q%s}`,
			tt.named.grantee, logs, tt.named.retiring, logs, tt.constraints)
		for level, want := range map[uint32]fields{keyengine.Level18: tt.atLevel18, keyengine.Level19: tt.named} {
			w := newRoleFixture(t)
			w.as(w.admin, "CreateGrant", request)
			w.s.storeAtLevel(level, func(e keyengine.Event) keyengine.Event {
				if created, ok := e.(keyengine.GrantCreated); ok && level < keyengine.Level19 {
					created.Grant.GranteeField, created.Grant.RetiringField = "", ""
					return created
				}
				return e
			})
			w.as(w.admin, "CreateGrant", request) // must find the named grant

			grants := w.as(w.admin, "ListGrants", `{"KeyId":"$k1"}`).(*kmsapi.ListGrantsResponse).Grants
			if len(grants) != 1 {
				t.Fatalf("level %d: %s created %d grants, want 1", level, request, len(grants))
			}
			got := fields{fieldOf(grants[0].GranteeServicePrincipal), fieldOf(grants[0].RetiringServicePrincipal)}
			if got != want {
				t.Errorf("level %d: %s is listed in %v, want %v", level, request, got, want)
			}
		}
	}
}
