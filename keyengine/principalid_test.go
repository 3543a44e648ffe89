package keyengine_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// iam is a fake identity directory that maps principal ARNs to unique IDs.
type iam map[string]string

func (i iam) identify(arn string) (id string, ok bool) {
	if strings.HasSuffix(arn, ":root") {
		return "", true
	}
	id, ok = i[arn]
	return id, ok
}

// roleFixture is one Region with a key whose policy allows the role "app", and a mutable identity
// directory.
type roleFixture struct {
	*fixture
	s     *testRegion
	t     *testing.T
	iam   iam
	admin keyengine.Facts
}

const (
	app    = "arn:aws:iam::111122223333:role/app"
	first  = "AROAFIRSTFIRSTFIRST01"
	second = "AROASECONDSECONDSEC02"
)

var appPolicy = delegatingPolicy(`{"Effect":"Allow","Principal":{"AWS":["` + app + `"]},"Action":"kms:*","Resource":"*"}`)

func newRoleFixture(t *testing.T) *roleFixture {
	w := &roleFixture{fixture: newFixture("us-east-1"), t: t, iam: iam{app: first}}
	w.s = w.byRegion["us-east-1"]
	w.admin = w.caller(t, policy.User, "user/admin", account, nil, allow("kms:*", "*"))
	w.admin.Identify = w.iam.identify
	w.as(w.admin, "CreateKey", `{"Policy":"`+quote(appPolicy)+`"}`)
	return w
}

func (r *roleFixture) as(f keyengine.Facts, op, body string) any {
	r.t.Helper()
	reply, err := r.attempt(r.t, r.s, f, op, body)
	if err != nil {
		r.t.Fatalf("%s %s: %v", op, body, err)
	}
	return reply
}

// role returns Facts for a session of the role "app" with its current unique ID.
func (r *roleFixture) role() keyengine.Facts {
	f := r.caller(r.t, policy.RoleSession, "role/app", account, nil)
	f.Auth.Caller.Role, f.Auth.Caller.ARN, f.Auth.Caller.UserID = app, "arn:aws:sts::111122223333:assumed-role/app/s", r.iam[app]+":s"
	f.Identify = r.iam.identify
	return f
}

func (r *roleFixture) may(op string) bool {
	r.t.Helper()
	return r.try(r.t, r.s, r.role(), op, `{"KeyId":"$k1"}`) == nil
}

func (r *roleFixture) policyNames(want string) {
	r.t.Helper()
	out := r.as(r.admin, "GetKeyPolicy", `{"KeyId":"$k1"}`).(*kmsapi.GetKeyPolicyResponse)
	if !strings.Contains(*out.Policy, `"AWS" : "`+want+`"`) {
		r.t.Errorf("the policy does not name %s: %s", want, *out.Policy)
	}
}

// TestRecreatedRoleLosesPolicyAccess checks that a re-created role has no access until the key
// policy is put again.
func TestRecreatedRoleLosesPolicyAccess(t *testing.T) {
	w := newRoleFixture(t)
	w.policyNames(app)
	if !w.may("DisableKey") {
		t.Error("the role that the policy names is denied")
	}

	delete(w.iam, app)
	w.policyNames(first)
	stale := w.as(w.admin, "GetKeyPolicy", `{"KeyId":"$k1"}`).(*kmsapi.GetKeyPolicyResponse)
	if err := w.try(t, w.s, w.admin, "PutKeyPolicy", `{"KeyId":"$k1","Policy":"`+strings.ReplaceAll(quote(*stale.Policy), "\n", "")+`"}`); message(err) != "MalformedPolicyDocumentException: Policy contains a statement with one or more invalid principals." {
		t.Errorf("a policy with a unique id: %v", err)
	}

	w.iam[app] = second
	w.policyNames(first)
	if w.may("DisableKey") {
		t.Error("re-created role inherited the old role's access")
	}
	why := w.role()
	var decisions keyengine.AuthDecision
	why.Auth.Explain, why.Auth.OnDecision = true, func(d keyengine.AuthDecision) { decisions = d }
	_ = w.try(t, w.s, why, "DisableKey", `{"KeyId":"$k1"}`)
	if len(decisions.NearMisses) != 1 || !strings.Contains(decisions.NearMisses[0].Failed[0], app+" had unique ID "+first+" when the policy was set, and has since been re-created") {
		t.Errorf("explained as %+v", decisions.NearMisses)
	}

	w.as(w.admin, "PutKeyPolicy", `{"KeyId":"$k1","Policy":"`+quote(appPolicy)+`"}`)
	w.policyNames(app)
	if !w.may("DisableKey") {
		t.Error("putting the policy again did not authorize the re-created role")
	}
}

// TestRecreatedRoleLosesGrants checks that a re-created role can neither use nor retire the old
// role's grants.
func TestRecreatedRoleLosesGrants(t *testing.T) {
	w := newRoleFixture(t)
	w.as(w.admin, "PutKeyPolicy", `{"KeyId":"$k1","Policy":"`+quote(delegatingPolicy())+`"}`)
	grant := `{"KeyId":"$k1","GranteePrincipal":"` + app + `","RetiringPrincipal":"` + app + `","Operations":["DescribeKey"],"Name":"n"}`
	created := w.as(w.admin, "CreateGrant", grant).(*kmsapi.CreateGrantResponse)
	retire := `{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","GrantId":"` + *created.GrantId + `","DryRun":true}`
	if !w.may("DescribeKey") || codeOf(w.try(t, w.s, w.role(), "RetireGrant", retire)) != "DryRunOperationException" {
		t.Error("the role that has the grant is denied")
	}

	w.iam[app] = second
	if w.may("DescribeKey") || codeOf(w.try(t, w.s, w.role(), "RetireGrant", retire)) != "AccessDeniedException" {
		t.Error("re-created role inherited the old role's grant")
	}
	list := func(op, filter string) []kmsapi.GrantListEntry {
		return w.as(w.admin, op, filter).(*kmsapi.ListGrantsResponse).Grants
	}
	if all := list("ListGrants", `{"KeyId":"$k1"}`); len(all) != 1 || *all[0].GranteePrincipal != first || *all[0].RetiringPrincipal != first {
		t.Errorf("listed as %+v", all)
	}
	if mine := append(list("ListGrants", `{"KeyId":"$k1","GranteePrincipal":"`+app+`"}`), list("ListRetirableGrants", `{"RetiringPrincipal":"`+app+`"}`)...); len(mine) != 0 {
		t.Errorf("grants listed for the re-created role: %+v", mine)
	}
	w.as(w.admin, "CreateGrant", grant)
	if !w.may("DescribeKey") || len(list("ListGrants", `{"KeyId":"$k1"}`)) != 2 {
		t.Error("CreateGrant for the re-created role did not create a new grant")
	}
}

// TestPrincipalsBeforeLevel13MatchByName checks that policies and grants stored below Level13 keep
// matching by name after an upgrade.
func TestPrincipalsBeforeLevel13MatchByName(t *testing.T) {
	w := newRoleFixture(t)
	grant := `{"KeyId":"$k1","GranteePrincipal":"` + app + `","Operations":["DescribeKey"],"Name":"n"}`
	before := w.as(w.admin, "CreateGrant", grant).(*kmsapi.CreateGrantResponse)
	w.s.storeAtLevel(keyengine.Level12, func(e keyengine.Event) keyengine.Event {
		switch e := e.(type) {
		case keyengine.KeyCreated:
			e.Key.PolicyIDs = nil
			return e
		case keyengine.GrantCreated:
			e.Grant.GranteeID = ""
			return e
		}
		return e
	})
	if again := w.as(w.admin, "CreateGrant", grant).(*kmsapi.CreateGrantResponse); *again.GrantId != *before.GrantId {
		t.Error("repeating CreateGrant after the upgrade created a new grant")
	}
	w.iam[app] = second
	w.policyNames(app)
	if !w.may("DisableKey") || !w.may("DescribeKey") {
		t.Error("an upgrade took away access")
	}
}
