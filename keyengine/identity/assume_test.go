package identity

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

func TestChainedSessionPermissions(t *testing.T) {
	const file = `
accounts:
- id: "111122223333"
  users: [{name: ann, policies: [AdministratorAccess]}]
  roles:
  - name: first
    policies: [AdministratorAccess]
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:*"}}
  - name: second
    tags: {team: red}
    trustPolicy:
      Statement:
        {Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole", Condition: {StringEquals: {"iam:ResourceTag/team": red}}}
`
	const iam = "arn:aws:iam::111122223333:"
	d, err := Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	m := RequestContext{Partition: "aws"}
	ann, _ := d.Principal("aws", iam+"user/ann")
	for denied, in := range map[string]AssumeRole{
		"":                      {Tags: []Tag{{"a", "b"}}},
		"sts:TagSession":        {Tags: []Tag{{"a", "b"}}, Transitive: []string{"a"}},
		"sts:SetSourceIdentity": {SourceID: strings.Repeat("s", 256)},
	} {
		in.RoleARN, in.SessionName = iam+"role/first", "one"
		s, apiErr := d.AssumeRole(m, ann, in)
		if apiErr != nil {
			t.Fatal(apiErr)
		}
		first := caller(t, d, s)
		_, apiErr = d.AssumeRole(m, first, AssumeRole{RoleARN: iam + "role/second", SessionName: "two"})
		if (apiErr == nil) != (denied == "") {
			t.Fatalf("got %v, want a denial of %q", apiErr, denied)
		}
		if apiErr == nil {
			continue
		}
		q, policies, err := d.DeniedRequest("aws", "", first.Attrs, first.Policies, apiErr.Denial)
		if err != nil {
			t.Fatal(err)
		}
		if again := policy.Explain(q, policies); q.Action != denied || again.Message(q) != apiErr.Message || len(again.NearMisses) != 1 {
			t.Errorf("%v is repeated as %s: %+v, want %s", apiErr, q.Action, again, denied)
		}
	}
}

func TestOnlyAWSManagedPoliciesExceedQuotas(t *testing.T) {
	actions := strings.Repeat(`"service:DescribeEverything*", `, 6000) + `"kms:List*"`
	for field, accepted := range map[string]bool{"awsManagedPolicies": true, "policies": false} {
		const file = `accounts: [{id: "111122223333", %s: [{name: p, document: {Statement: {Effect: Allow, Resource: "*", Action: [%s]}}}]}]`
		if _, err := Parse(fmt.Appendf(nil, file, field, actions)); (err == nil) != accepted {
			t.Errorf("a large policy in %s: Parse returned %v, want accepted: %t", field, err, accepted)
		}
	}
}

func TestTagLimitsCountCharacters(t *testing.T) {
	for _, tt := range []struct {
		key, value int // lengths
		accepted   bool
	}{{128, 256, true}, {129, 0, false}, {1, 257, false}} {
		in := AssumeRole{Tags: []Tag{{strings.Repeat("鍵", tt.key), strings.Repeat("値", tt.value)}}}
		if _, apiErr := in.checkSession(); (apiErr == nil) != tt.accepted {
			t.Errorf("a key of %d and a value of %d characters: got %v, want accepted: %t",
				tt.key, tt.value, apiErr, tt.accepted)
		}
	}
}

func TestInheritedTagsCountTowardLimit(t *testing.T) {
	const file = `
accounts:
- id: "111122223333"
  users: [{name: ann, policies: [AdministratorAccess]}]
  roles:
  - name: first
    policies: [AdministratorAccess]
    trustPolicy: &trust {Statement: {Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:*"}}
  - {name: second, trustPolicy: *trust}
`
	const iam = "arn:aws:iam::111122223333:"
	d, err := Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	m := RequestContext{Partition: "aws"}
	ann, _ := d.Principal("aws", iam+"user/ann")
	in := AssumeRole{RoleARN: iam + "role/first", SessionName: "one", Tags: []Tag{{"a", "b"}}, Transitive: []string{"a"}}
	s, apiErr := d.AssumeRole(m, ann, in)
	if apiErr != nil {
		t.Fatal(apiErr)
	}
	first := caller(t, d, s)

	in = AssumeRole{RoleARN: iam + "role/second", SessionName: "two"}
	for i := range maxTags - 1 {
		in.Tags = append(in.Tags, Tag{Key: fmt.Sprint("key", i)})
	}
	if _, apiErr := d.AssumeRole(m, first, in); apiErr != nil {
		t.Errorf("a session at the limit: %v", apiErr)
	}
	in.Tags = append(in.Tags, Tag{Key: "last"})
	if _, apiErr := d.AssumeRole(m, first, in); apiErr == nil || apiErr.Code != PackedPolicyTooLarge {
		t.Errorf("a session over the limit: got %v, want %s", apiErr, PackedPolicyTooLarge)
	}
}

func TestValidIAMInputWorks(t *testing.T) {
	const file = `
accounts:
- id: 111122223333
  policies: [{name: ReadOnlyAccess, document: {Statement: {Effect: Allow, Action: "kms:List*", Resource: "*"}}}]
  users: [{name: ann, path: /team~a/(b)/, policies: [AdministratorAccess]}]
  roles:
  - name: first
    path: /team~a/
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: "arn:aws:iam::111122223333:user/team~a/(b)/ann"}, Action: "sts:*"}}
  - name: second
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: 111122223333}, Action: "sts:*"}}
`
	const iam = "arn:aws:iam::111122223333:"
	d, err := Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	ann, ok := d.Principal("aws", iam+"user/team~a/(b)/ann")
	if !ok {
		t.Fatal("the user is not found by its ARN")
	}
	in := AssumeRole{
		RoleARN:     iam + "role/team~a/first",
		SessionName: "one",
		PolicyARNs:  []string{"arn:aws:iam::aws:policy/job-function/ReadOnlyAccess"},
		Tags:        []Tag{{"Team", "red"}},
		Transitive:  []string{"team"},
	}
	s, apiErr := d.AssumeRole(RequestContext{Partition: "aws"}, ann, in)
	if apiErr != nil {
		t.Fatal(apiErr)
	}
	if got := fmt.Sprint(s.Transitive); got != "[Team]" {
		t.Errorf("the transitive keys are %s, want the tag's spelling, by which the next session finds its value", got)
	}

	in.PolicyARNs = []string{"arn:aws:iam::444455556666:policy/ReadOnlyAccess"}
	if _, apiErr := d.AssumeRole(RequestContext{Partition: "aws"}, ann, in); apiErr == nil {
		t.Error("a session policy of another account was accepted")
	}
}

func TestFederatedWildcardMatchesOnlyWebIdentities(t *testing.T) {
	d, err := Parse([]byte(`
accounts:
- id: "111122223333"
  users: [{name: ann, policies: [AdministratorAccess]}]
  roles: [{name: app, trustPolicy: {Statement: {Effect: Allow, Principal: {Federated: "*"}, Action: "sts:*"}}}]
`))
	if err != nil {
		t.Fatal(err)
	}
	m := RequestContext{Partition: "aws"}
	in := AssumeRole{RoleARN: "arn:aws:iam::111122223333:role/app", SessionName: "one"}
	ann, _ := d.Principal("aws", "arn:aws:iam::111122223333:user/ann")
	if _, apiErr := d.AssumeRole(m, ann, in); apiErr == nil {
		t.Error("an IAM user assumed the role")
	}
	if _, apiErr := d.AssumeRoleWithWebIdentity(m, &WebToken{Issuer: "a.test"}, in); apiErr != nil {
		t.Errorf("a web identity cannot assume the role: %v", apiErr)
	}
}
