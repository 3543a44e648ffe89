package stack

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const readOnlyARN = "arn:aws:iam::aws:policy/ReadOnlyAccess"

func user(name, extra string, groups ...string) string {
	for _, g := range groups {
		extra += "<GroupList><member>" + g + "</member></GroupList>"
	}
	return "<UserDetailList><member><Arn>" + prefix + "user/" + name + "</Arn>" + extra + "</member></UserDetailList>"
}

func group(name string) string {
	return "<GroupDetailList><member><Arn>" + prefix + "group/" + name + "</Arn></member></GroupDetailList>"
}

func boundary(arn string) string {
	return "<PermissionsBoundary><PermissionsBoundaryArn>" + arn + "</PermissionsBoundaryArn></PermissionsBoundary>"
}

// mirrored syncs a new proxy, and returns the development account as the identity file has it.
func (f *fixture) mirrored() account {
	f.t.Helper()
	if err := f.proxy().Sync(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
	var file struct{ Accounts []account }
	if err := yaml.Unmarshal(f.file, &file); err != nil {
		f.t.Fatal(err)
	}
	return file.Accounts[0]
}

// TestMirrorFailsClosed checks that a principal never loses a restriction that cannot be mirrored, and
// that no name affects another principal.
func TestMirrorFailsClosed(t *testing.T) {
	var manyPolicies, manyGroups string
	var policyARNs, groupNames []string
	for i := range maxAttached + 1 {
		name := fmt.Sprint("n", i)
		manyPolicies += managedPolicy(name, allowKMS)
		manyGroups += group(name)
		policyARNs = append(policyARNs, prefix+"policy/"+name)
		groupNames = append(groupNames, name)
	}
	createdIn := func(year, name string) string {
		return strings.Replace(managedPolicy(name, allowKMS), "</Arn>", "</Arn><CreateDate>"+year+"</CreateDate>", 1)
	}
	const awsLike = "x:iam::aws:policy/AdministratorAccess"
	for _, tt := range []struct {
		name, details   string
		principal, want string
		warning         string // empty for none
	}{
		{
			"too many policies", manyPolicies + role("app", "", policyARNs...),
			"role/app", denyAllARN, "more than 20 managed policies",
		},
		{
			"too many groups", manyGroups + user("bob", "", groupNames[:maxGroups+1]...),
			"user/bob", denyAllARN, "more than 10 groups",
		},
		{
			"skipped group", group("bad name") + user("bob", "", "bad name"),
			"user/bob", denyAllARN, "bob is denied everything",
		},
		{
			"boundary", manyPolicies + role("app", boundary(policyARNs[0])),
			"role/app", "within " + policyARNs[0], "",
		},
		{
			"missing boundary", role("app", boundary(prefix+"policy/gone")),
			"role/app", "within " + denyAllARN, "permissions boundary",
		},
		{"AWSDenyAll", role("app", "", denyAllARN), "role/app", denyAllARN, ""},
		{"invalid user", user("bad name", ""), "user/bad name", "no such principal", "user bad name is skipped"},
		{
			"the administrator's name", user("Meridian-Admin", ""),
			"user/" + AdminUser, administratorARN, "already in use",
		},
		{
			"a newer policy with the same name",
			createdIn("2026", "a/keys") + createdIn("2025", "b/keys") + role("app", "", prefix+"policy/b/keys"),
			"role/app", prefix + "policy/b/keys", "",
		},
		{
			"a path like an AWS managed policy's",
			managedPolicy(awsLike, denyAll) + role("app", "", prefix+"policy/"+awsLike),
			"role/app", denyAllARN, "app is denied everything",
		},
		{
			"an AWS managed policy among the customer's",
			strings.Replace(managedPolicy("ReadOnlyAccess", allowKMS), "000000000000", "aws", 1) + role("app", "", readOnlyARN),
			"role/app", readOnlyARN, "",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			f.details = tt.details
			f.mirrored()
			if got := f.policiesOf(prefix + tt.principal); got != tt.want {
				t.Errorf("%s has the policies %q, want %q", tt.principal, got, tt.want)
			}
			if log := f.log.String(); !strings.Contains(log, tt.warning) || (tt.warning == "" && log != "") {
				t.Errorf("want the warning %q, got:\n%s", tt.warning, log)
			}
		})
	}
}

func TestInvalidAWSManagedPolicyDeniesItsUsers(t *testing.T) {
	f := newFixture(t)
	f.details = role("a", "", readOnlyARN) + role("b", "", readOnlyARN)
	f.replaced = map[string]http.HandlerFunc{"GetPolicyVersion": respond(http.StatusOK,
		"<GetPolicyVersionResponse><R><PolicyVersion><Document>{}</Document></PolicyVersion></R></GetPolicyVersionResponse>")}
	f.mirrored()
	if got := f.policiesOf(prefix + "role/b"); got != denyAllARN || strings.Count(f.log.String(), "is skipped") != 1 {
		t.Errorf("the role has the policies %q, with the warnings:\n%s", got, &f.log)
	}
}

// TestMirrorKeepsWhatConditionsMatch checks the values of aws:userid and aws:PrincipalTag, and a policy
// that moto does not percent-encode.
func TestMirrorKeepsWhatConditionsMatch(t *testing.T) {
	f := newFixture(t)
	document := strings.Replace(allowKMS, `"*"`, `"arn:aws:s3:::a%20b"`, 1)
	f.details = user("bob", "<UserId>hwleec7lba0kdpz334c6</UserId>") + role("app", "<RoleId>AROAEXAMPLE0000000001</RoleId>"+
		"<Tags><member><Key>team</Key><Value>shop</Value></member>"+
		"<member><Key>aws:cloudformation:stack-name</Key><Value>s</Value></member></Tags>"+
		"<RolePolicyList><member><PolicyName>p</PolicyName><PolicyDocument>"+document+"</PolicyDocument></member></RolePolicyList>")
	a := f.mirrored()
	if len(a.Users) != 2 || len(a.Roles) != 1 {
		t.Fatalf("a principal is missing:\n%s", &f.log)
	}
	bob, app := a.Users[1], a.Roles[0]
	if bob.ID != "AIDAHWLEEC7LBA0KDPZ334C6" || app.ID != "AROAEXAMPLE0000000001" {
		t.Errorf("got the IDs %q and %q", bob.ID, app.ID)
	}
	if !maps.Equal(app.Tags, map[string]string{"team": "shop"}) || app.Inline[0].Document != document {
		t.Errorf("got the tags %v and the policy %s", app.Tags, app.Inline[0].Document)
	}
}

func TestKeysCreatedInTheBackendAreRejected(t *testing.T) {
	f := newFixture(t)
	f.details = user("bob", "")
	f.keys = "<member><AccessKeyId>" + keyID + "</AccessKeyId><Status>Active</Status></member>"
	if a := f.mirrored(); !slices.Equal(a.Revoked, []string{keyID}) || len(a.Users) != 2 || a.Users[1].Keys != nil {
		t.Errorf("the key is not revoked, or its user is missing:\n%s", f.file)
	}
	if !strings.Contains(f.log.String(), keyID+" of user bob is rejected") {
		t.Errorf("no warning about the key:\n%s", &f.log)
	}
}

func TestRevokedKeysFitTheIdentityFile(t *testing.T) {
	c := converter{account: "111122223333", secrets: map[string]string{}}
	for i := range maxRevoked + 1 {
		c.secrets[fmt.Sprintf("AKIA%016d", i)] = ""
	}
	a, err := c.convert(iamPage{})
	if err == nil {
		err = a.validate()
	}
	if err != nil || len(a.Revoked) != maxRevoked {
		t.Errorf("%d revoked keys: %v", len(a.Revoked), err)
	}
}
