package keyengine_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

const appSession = "arn:aws:sts::111122223333:assumed-role/app/s"

// useIdentity makes the administrator's requests, and those that the result modifies, use an
// identity file.
func (r *roleFixture) useIdentity(file string) func(keyengine.Facts) keyengine.Facts {
	d, err := identity.Parse([]byte(file))
	if err != nil {
		r.t.Fatal(err)
	}
	apply := func(f keyengine.Facts) keyengine.Facts {
		f.Identify = func(name string) (string, bool) { return d.Identify("aws", name) }
		f.Auth.Accounts = d
		return f
	}
	r.admin = apply(r.admin)
	return apply
}

// setRole gives the role "app" a unique ID, or deletes the role if id is empty.
func (r *roleFixture) setRole(id string) {
	r.iam[app] = id
	role := `{name: app, id: ` + id + `, trustPolicy: {Statement: {Effect: Allow, Principal: "*", Action: "sts:*"}}}`
	if id == "" {
		role = ""
	}
	r.useIdentity(`accounts: [{id: "111122223333", roles: [` + role + `]}]`)
}

func (r *roleFixture) fails(f keyengine.Facts, op, body, want string) {
	r.t.Helper()
	if got := message(r.try(r.t, r.s, f, op, body)); got != want {
		r.t.Errorf("%s %s:\n got %s\nwant %s", op, body, got, want)
	}
}

func grantTo(grantee, retiring string) string {
	return `{"KeyId":"$k1","GranteePrincipal":"` + grantee + `","RetiringPrincipal":"` + retiring + `","Operations":["DescribeKey"],"Name":"n"}`
}

func (r *roleFixture) createGrant(grantee, retiring string) string {
	r.t.Helper()
	return *r.as(r.admin, "CreateGrant", grantTo(grantee, retiring)).(*kmsapi.CreateGrantResponse).GrantId
}

// TestGrantToSessionIsBoundToRoleID follows a recording of AWS from September 2026.
func TestGrantToSessionIsBoundToRoleID(t *testing.T) {
	w := newRoleFixture(t)
	w.setRole(first)
	w.as(w.admin, "PutKeyPolicy", putPolicy(delegatingPolicy()))
	const sessionID = first + ":s"
	byGrantee := func(name string) string { return `{"KeyId":"$k1","GranteePrincipal":"` + name + `"}` }
	byRetiring := func(name string) string { return `{"RetiringPrincipal":"` + name + `"}` }
	lists := func(op, body, want string) {
		t.Helper()
		grants := w.as(w.admin, op, body).(*kmsapi.ListGrantsResponse).Grants
		if len(grants) != 1 || val(grants[0].GranteePrincipal) != want || val(grants[0].RetiringPrincipal) != want {
			t.Errorf("%s %s: got %+v, want one grant to %s", op, body, grants, want)
		}
	}

	old := w.createGrant(appSession, appSession)
	if w.createGrant(sessionID, sessionID) != old {
		t.Error("a named retry by unique ID created another grant")
	}
	lists("ListGrants", byGrantee(sessionID), appSession)
	lists("ListRetirableGrants", byRetiring(sessionID), appSession)
	if !w.may("DescribeKey") {
		t.Error("the session that has the grant is denied")
	}
	const withPath = "arn:aws:sts::111122223333:assumed-role/path/app/s"
	w.fails(w.admin, "CreateGrant", grantTo(withPath, app), "InvalidArnException: ARN is not valid: "+withPath)

	w.setRole("")
	lists("ListGrants", `{"KeyId":"$k1"}`, sessionID)
	const noSuchARN = "InvalidArnException: ARN does not refer to a valid principal: " + appSession
	w.fails(w.admin, "ListGrants", byGrantee(appSession), noSuchARN)
	w.fails(w.admin, "ListRetirableGrants", byRetiring(appSession), noSuchARN)
	w.fails(w.admin, "ListGrants", byGrantee(sessionID), "InvalidArnException: Input does not refer to a valid principal")
	w.fails(w.admin, "ListRetirableGrants", byRetiring(sessionID), "NotFoundException: Retiring principal "+sessionID+" could not be found")
	const root = "arn:aws:iam::111122223333:root"
	w.fails(w.admin, "CreateGrant", grantTo(sessionID, root), "InvalidArnException: GranteePrincipal does not refer to a valid principal.")
	w.fails(w.admin, "CreateGrant", grantTo(root, first), "InvalidArnException: RetiringPrincipal does not refer to a valid principal.")

	w.setRole(second)
	lists("ListGrants", `{"KeyId":"$k1"}`, sessionID)
	if w.may("DescribeKey") {
		t.Error("a session of the re-created role inherited the grant")
	}
	if w.createGrant(appSession, appSession) == old || !w.may("DescribeKey") {
		t.Error("CreateGrant for the re-created role did not create a new grant")
	}
}

// A session's name can contain a dot, as a service's name does.
func TestSessionIDIsNotAServiceName(t *testing.T) {
	w := newRoleFixture(t)
	w.setRole(first)
	const id = first + ":ann@example.com"
	w.createGrant(app, id)
	w.setRole("")
	grants := w.as(w.admin, "ListGrants", `{"KeyId":"$k1"}`).(*kmsapi.ListGrantsResponse).Grants
	if val(grants[0].RetiringPrincipal) != id {
		t.Errorf("listed as %+v", grants)
	}
}

func TestUniqueIDDoesNotEvadeConditionOnARN(t *testing.T) {
	w := newRoleFixture(t)
	w.setRole(first)
	for _, key := range []string{"kms:GranteePrincipal", "kms:RetiringPrincipal"} {
		w.as(w.admin, "PutKeyPolicy", putPolicy(delegatingPolicy(
			`{"Effect":"Deny","Principal":"*","Action":"kms:CreateGrant","Resource":"*","Condition":{"StringEquals":{"`+key+`":"`+app+`"}}}`,
		)))
		if err := w.try(t, w.s, w.admin, "CreateGrant", grantTo(first, first)); codeOf(err) != kmsapi.AccessDeniedException {
			t.Errorf("CreateGrant with a Deny on %s returned %v, want AccessDeniedException", key, err)
		}
	}
}

func TestSessionsBeforeLevel16MatchByName(t *testing.T) {
	w := newRoleFixture(t)
	w.setRole(first)
	w.as(w.admin, "PutKeyPolicy", putPolicy(delegatingPolicy()))
	before := w.createGrant(appSession, app)
	w.s.storeAtLevel(keyengine.Level13, func(e keyengine.Event) keyengine.Event {
		if created, ok := e.(keyengine.GrantCreated); ok {
			created.Grant.GranteeID = ""
			return created
		}
		return e
	})
	if w.createGrant(appSession, app) != before {
		t.Error("repeating CreateGrant after the upgrade created a new grant")
	}
	w.setRole(second)
	if !w.may("DescribeKey") {
		t.Error("an upgrade took away access")
	}
}

func TestPolicyBindsSessionToRoleID(t *testing.T) {
	w := newRoleFixture(t)
	w.setRole(first)
	w.as(w.admin, "PutKeyPolicy", putPolicy(strings.Replace(appPolicy, app, appSession, 1)))
	if !w.may("DescribeKey") {
		t.Error("the session that the policy names is denied")
	}
	w.setRole(second)
	w.policyNames(first + ":s")
	if w.may("DescribeKey") {
		t.Error("a session of the re-created role inherited the access")
	}
}

func TestOrganizationAndServiceKeys(t *testing.T) {
	w := newRoleFixture(t)
	w.as(w.admin, "PutKeyPolicy", putPolicy(delegatingPolicy(`{"Effect":"Allow","Principal":{"AWS":"`+other+`"},"Action":"kms:*","Resource":"*"}`)))
	withIdentity := w.useIdentity(`
organization: {id: o-example, managementAccount: "999988887777", units: [{name: keys}]}
accounts:
  - {id: "999988887777"}
  - {id: "111122223333", unit: keys}
  - {id: "444455556666", inOrganization: false}`)
	const listGrants = `{"KeyId":"` + keyPrefix + `$k1"}`
	for _, c := range []struct {
		op, via, source string
		key, want       string // an empty want means that the key is absent
	}{
		{op: "ListGrants", key: "aws:ResourceOrgID", want: "o-example"},
		{op: "ListGrants", key: "aws:ResourceOrgPaths", want: "o-example/r-root/keys/"},
		{op: "ListKeys", key: "aws:ResourceOrgID"},
		{op: "ListGrants", key: "aws:SourceOrgID"},
		{op: "ListGrants", source: other, key: "aws:SourceOrgID"},
		{op: "ListGrants", source: "999988887777", key: "aws:SourceOrgID", want: "o-example"},
		{op: "ListGrants", source: "999988887777", key: "aws:SourceOrgPaths", want: "o-example/r-root/"},

		{op: "ListGrants", key: "aws:ViaAWSService", want: "false"},
		{op: "ListGrants", key: "aws:CalledVia"},
		{op: "ListGrants", key: "kms:ViaService"},
		{op: "ListGrants", key: "kms:GrantIsForAWSResource"},
		{op: "ListGrants", via: "s3", key: "aws:ViaAWSService", want: "true"},
		{op: "ListGrants", via: "s3", key: "aws:ViaAWSMCPService", want: "false"},
		{op: "ListGrants", via: "s3", key: "aws:CalledVia", want: "s3.amazonaws.com"},
		{op: "ListGrants", via: "s3", key: "aws:CalledViaFirst", want: "s3.amazonaws.com"},
		{op: "ListGrants", via: "s3", key: "aws:CalledViaLast", want: "s3.amazonaws.com"},
		{op: "ListGrants", via: "s3", key: "kms:ViaService", want: "s3.us-east-1.amazonaws.com"},
		{op: "ListGrants", via: "s3", key: "kms:GrantIsForAWSResource", want: "true"},
		{op: "DescribeKey", via: "s3", key: "kms:GrantIsForAWSResource"},
		{op: "ListGrants", via: "kms", key: "kms:ViaService"},
	} {
		condition := `{"ForAnyValue:StringEquals":{"` + c.key + `":"` + c.want + `"}}`
		if c.want == "" {
			condition = `{"Null":{"` + c.key + `":"true"}}`
		}
		f := withIdentity(w.caller(t, policy.User, "user/u", other, nil, `{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":`+condition+`}`))
		f.Auth.ViaService = c.via
		if c.source != "" {
			f.Auth.Context = policy.Values{"aws:sourceaccount": {c.source}}
		}
		if err := w.try(t, w.s, f, c.op, listGrants); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
		if keys := f.Auth.Policies.Identity[0].UnsupportedKeys(); keys != nil {
			t.Errorf("%q is reported as unsupported", keys)
		}
	}
}

func TestMultiRegionKeyNeedsServiceLinkedRole(t *testing.T) {
	const (
		multi = `{"MultiRegion":true}`
		role  = "arn:aws:iam::111122223333:role/aws-service-role/mrk.kms.amazonaws.com/AWSServiceRoleForKeyManagementServiceMultiRegionKeys"
	)
	w := newRoleFixture(t)
	w.useIdentity(`accounts: [{id: "111122223333"}]`)
	w.as(w.admin, "CreateKey", multi)

	w = newRoleFixture(t)
	withIdentity := w.useIdentity(`accounts: [{id: "111122223333", multiRegionKeyRole: false}]`)
	w.as(w.admin, "CreateKey", `{}`)
	w.fails(w.admin, "CreateKey", multi, "AccessDeniedException: User: arn:aws:iam::111122223333:user/admin is not authorized to perform: "+
		"iam:CreateServiceLinkedRole on resource: "+role+" because no identity-based policy allows the iam:CreateServiceLinkedRole action")
	creator := withIdentity(w.caller(t, policy.User, "user/creator", account, nil, allow("kms:CreateKey", "*"),
		`{"Effect":"Allow","Action":"iam:CreateServiceLinkedRole","Resource":"`+role+`",
		  "Condition":{"StringEquals":{"iam:AWSServiceName":"mrk.kms.amazonaws.com"}}}`))
	w.as(creator, "CreateKey", multi)
	w.as(w.admin, "CreateKey", multi) // the first key created the role
}
