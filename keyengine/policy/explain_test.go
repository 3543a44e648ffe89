package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestExplain checks that each near miss is reported with its location and mismatched element.
func TestExplain(t *testing.T) {
	d := &tableRunner{t: t}
	key := must(t)(policy.Parse(`{ "Version": "2012-10-17", "Statement": [
  { "Sid": "via S3", "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::111122223333:user/alice" }, "Action": "kms:Decrypt", "Resource": "*",
    "Condition": { "StringEquals": { "kms:ViaService": "s3.us-east-1.amazonaws.com", "kms:EncryptionContext:dept": [ "it", "hr" ] } } },
  { "Sid": "others", "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::111122223333:user/bob" }, "Action": "kms:Decrypt", "Resource": "*" },
  { "Sid": "other call", "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::111122223333:user/alice" }, "Action": "kms:Encrypt", "Resource": "*" },
  { "Sid": "far off", "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::111122223333:user/bob" }, "Action": "kms:Encrypt", "Resource": "*" } ] }`))
	iam := must(t)(policy.ParseIdentity(iamDocument(`{"Sid":"elsewhere","Effect":"Allow","Action":"kms:*","Resource":"arn:aws:kms:eu-west-1:*:key/*"}`)))
	r, p := d.call("", "A/user/alice", "kms:Decrypt", []string{"kms:ViaService=rds.us-east-1.amazonaws.com"})
	p.Resource, p.Identity = key, []policy.Attached{{Name: "mine", Document: iam}}
	grants := byGrantee{}
	grants.add("g1", caller("A/user/alice").ARN, readGrant([]string{"A/user/alice", "Decrypt", "subset", "dept=it"}))
	p.Grants = grants
	got := policy.Explain(r, p)
	var lines []string
	for _, n := range got.NearMisses {
		lines = append(lines, fmt.Sprintf("%v: %s", n.Location, strings.Join(n.Failed, "; ")))
	}
	want := `resource-based policy, statement 1 (via S3), line 2: condition StringEquals kms:ViaService "s3.us-east-1.amazonaws.com": it is "rds.us-east-1.amazonaws.com"; condition StringEquals kms:EncryptionContext:dept "it", "hr": it is absent
resource-based policy, statement 2 (others), line 4: the principal arn:aws:iam::111122223333:user/alice is not among "arn:aws:iam::111122223333:user/bob"
resource-based policy, statement 3 (other call), line 5: the action kms:Decrypt is not among "kms:Encrypt"
identity-based policy mine, statement 1 (elsewhere), line 2: the resource arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab is not among "arn:aws:kms:eu-west-1:*:key/*"
grant g1: the encryption context does not meet the grant's constraints EncryptionContextSubset "dept"="it": it is empty`
	if all := strings.Join(lines, "\n"); got.Allowed || got.Reason != policy.NoResource || all != want {
		t.Errorf("%v\n%s\nwant\n%s", got.Reason, all, want)
	}
}

func TestExplainShowsDecidingConditions(t *testing.T) {
	key := must(t)(policy.Parse(`{"Statement": [
  {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*", "Condition": {"Null": {"aws:SourceArn": "true"}}},
  {"Effect": "Deny", "Principal": "*", "Action": "*", "Resource": "*",
   "Condition": {"StringNotEquals": {"kms:ViaService": "s3", "kms:EncryptionContext:dept": "it"}}}]}`))
	r, p := (&tableRunner{t: t}).call("", "A/user/alice", "kms:Decrypt", []string{"kms:ViaService=rds"})
	p.Resource = key
	const want = `condition StringNotEquals kms:ViaService "s3": it is "rds"
condition StringNotEquals kms:EncryptionContext:dept "it": it is absent`
	if got := strings.Join(policy.Explain(r, p).Conditions, "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// The expected messages come from the IAM User Guide, "Troubleshoot access denied error messages".
func TestMessages(t *testing.T) {
	r := &policy.Request{Principal: caller("A/user/alice"), Action: "kms:Decrypt", Resource: policy.Resource{ARN: "arn:aws:kms:us-east-1:111122223333:key/x", Account: "111122223333"}}
	for want, d := range map[string]policy.Decision{
		" because no resource-based policy allows the kms:Decrypt action":  {Reason: policy.NoResource},
		" because no identity-based policy allows the kms:Decrypt action":  {Reason: policy.NoIdentity},
		" because no permissions boundary allows the kms:Decrypt action":   {Reason: policy.NoBoundary},
		" because no session policy allows the kms:Decrypt action":         {Reason: policy.NoSession},
		" because no service control policy allows the kms:Decrypt action": {Reason: policy.NoService},
		" with an explicit deny in an identity-based policy":               {Reason: policy.ExplicitDeny, By: policy.Location{Layer: policy.LayerIdentity}},
		" with an explicit deny in a resource-based policy":                {Reason: policy.ExplicitDeny, By: policy.Location{Layer: policy.LayerResource}},
		" with an explicit deny in a service control policy":               {Reason: policy.ExplicitDeny, By: policy.Location{Layer: policy.LayerService}},
		" with an explicit deny in a permissions boundary":                 {Reason: policy.ExplicitDeny, By: policy.Location{Layer: policy.LayerBoundary}},
		" with an explicit deny in a session policy":                       {Reason: policy.ExplicitDeny, By: policy.Location{Layer: policy.LayerSession}},
	} {
		const start = "User: arn:aws:iam::111122223333:user/alice is not authorized to perform: kms:Decrypt on resource: arn:aws:kms:us-east-1:111122223333:key/x"
		if got := d.Message(r); got != start+want {
			t.Errorf("%s, want %s", got, start+want)
		}
	}
}

// TestKeys checks which condition keys Evaluate derives from the Request and which it looks up in
// the Context.
func TestKeys(t *testing.T) {
	for looksUp, names := range map[bool]string{
		false: `
		kms:CallerAccount kms:EncryptionContext: kms:EncryptionContextKeys aws:CurrentTime aws:EpochTime
		aws:MultiFactorAuthAge aws:MultiFactorAuthPresent aws:PrincipalAccount aws:PrincipalArn aws:PrincipalIsAWSService
		aws:PrincipalOrgID aws:PrincipalOrgPaths aws:PrincipalServiceName aws:PrincipalServiceNamesList aws:PrincipalTag/
		aws:PrincipalType aws:RequestedRegion aws:ResourceAccount aws:ResourceTag/ aws:TokenIssueTime aws:userid aws:username`,
		true: `
		kms:BypassPolicyLockoutSafetyCheck kms:CustomerMasterKeySpec kms:CustomerMasterKeyUsage kms:DataKeyPairSpec
		kms:EncryptionAlgorithm kms:ExpirationModel kms:GrantConstraintType kms:GrantIsForAWSResource kms:GrantOperations
		kms:GranteePrincipal kms:KeyAgreementAlgorithm kms:KeyOrigin kms:KeySpec kms:KeyUsage kms:MacAlgorithm kms:MessageType
		kms:MultiRegion kms:MultiRegionKeyType kms:PrimaryRegion kms:ReEncryptOnSameKey kms:RecipientAttestation:ImageSha384
		kms:RecipientAttestation:PCR kms:ReplicaRegion kms:RequestAlias kms:ResourceAliases kms:RetiringPrincipal
		kms:RotationPeriodInDays kms:ScheduleKeyDeletionPendingWindowInDays kms:SigningAlgorithm kms:ValidTo kms:ViaService
		kms:WrappingAlgorithm kms:WrappingKeySpec aws:RequestTag/ aws:SecureTransport aws:SourceAccount aws:SourceArn
		aws:SourceIp aws:SourceVpc aws:SourceVpce aws:TagKeys aws:UserAgent aws:ViaAWSService`,
	} {
		for name := range strings.FieldsSeq(strings.ToLower(names)) {
			if strings.HasSuffix(name, ":") || strings.HasSuffix(name, "/") {
				name += "x"
			}
			lookedUp := false
			r := &policy.Request{Principal: caller("A/user/alice"), Action: "kms:Decrypt", Resource: policy.Resource{ARN: "*"}, Context: lookup(func(key string) []string {
				lookedUp = lookedUp || key == name
				return nil
			})}
			doc := must(t)(policy.ParseIdentity(iamDocument(`{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"Null":{"` + name + `":"false"}}}`)))
			policy.Evaluate(r, &policy.Policies{IdentityOnly: true, Identity: []policy.Attached{{Document: doc}}})
			if lookedUp != looksUp {
				t.Errorf("%s: looked up in the Context: %t", name, lookedUp)
			}
		}
	}
}

type lookup func(key string) []string

func (l lookup) Lookup(key string) []string { return l(key) }
