package readiness

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

func TestCommandsCopyTheKey(t *testing.T) {
	statements := func(region string) []object {
		onlyHere := deny("*", when("StringNotEquals", "aws:RequestedRegion", region))
		onlyHere["Resource"] = keyARN(region, "*")
		return []object{onlyHere}
	}
	inCluster(t, nil, func(f *fixture) {
		tags := []object{{"TagKey": "env", "TagValue": "prod"}}
		id := f.createKey(object{"Policy": keyPolicy(statements(east)...), "Tags": tags}, "")
		f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": id})
		f.admin(east, "CreateGrant", object{
			"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Encrypt"},
			"Name": "nightly", "RetiringPrincipal": ownerRoot,
		})
		request := trailRecord("Encrypt", id, "requestParameters.keyId", "alias/a")
		f.applyFixes(f.check(request))
		f.applyFixes(f.check(request)) // only an existing replica can lack a grant
		f.expect(f.check(request), "works")
		in := object{"KeyId": id}
		grant := jsonText(f.admin(west, "ListGrants", in))
		if !strings.Contains(grant, `"Name":"nightly"`) || !strings.Contains(grant, `"RetiringPrincipal":"`+ownerRoot) {
			t.Errorf("the copied grant is %s", grant)
		}
		if got := endpoint.Text(f.admin(west, "GetKeyPolicy", in), "Policy"); strings.Count(got, west) != 2 {
			t.Errorf("the replica's policy is %s", got)
		}
		if got := f.admin(west, "ListResourceTags", in)["Tags"]; jsonText(got) != jsonText(tags) {
			t.Errorf("the replica's tags are %v", got)
		}
	})
}

// TestRiskyFixesAreDescribed gives a disabled replica that lacks an alias and a grant one further difference.
// That concerns bob, whom the replica allows, and not the grantee of the missing grant.
func TestRiskyFixesAreDescribed(t *testing.T) {
	sizetest.Slow(t)
	iam := func(effect, resource string, condition object) object {
		s := object{"Effect": effect, "Action": "kms:*", "Resource": resource}
		if condition != nil {
			s["Condition"] = condition
		}
		user := object{"name": "bob", "inlinePolicies": []object{{"name": "p", "document": object{"Version": "2012-10-17", "Statement": s}}}}
		return object{"accounts": []object{{"id": partner, "users": []object{user}}}}
	}
	both := func(o object) [2][]object { return [2][]object{{o}, {o}} }
	except := func(principals ...string) []object {
		s := deny("", nil)
		delete(s, "Principal")
		s["NotPrincipal"] = object{"AWS": append(principals, ownerRoot, appRole, "arn:aws:sts::"+owner+":assumed-role/app/web-1")}
		return []object{s}
	}
	const ofCallersAccount = "arn:aws:kms:" + east + ":${aws:PrincipalAccount}:key/*"
	denyWithVariable := deny(partner, nil)
	denyWithVariable["Resource"] = ofCallersAccount
	const all, grant, none = "alias grant replica-state", "grant", ""
	for name, c := range map[string]struct {
		policies [2][]object
		identity any
		commands string
	}{
		"same":                 {both(deny(partner, nil)), nil, all},
		"stricter replica":     {[2][]object{{allow(partner, nil)}, {deny(partner, nil)}}, nil, all},
		"Deny is missing":      {[2][]object{{deny(partner, nil)}, nil}, nil, grant},
		"Deny exempts more":    {[2][]object{except(), except(partner)}, nil, none},
		"further Allow":        {[2][]object{nil, {allow(partner, nil)}}, nil, grant},
		"Deny for the primary": {both(deny(partner, when("StringEquals", "kms:MultiRegionKeyType", "PRIMARY"))), nil, grant},
		"Deny for us-*":        {both(deny(partner, when("StringLike", "aws:RequestedRegion", "us-*"))), nil, grant},
		"Region in a context":  {both(deny(partner, when("StringLike", "kms:EncryptionContext:r", "*us-east-1"))), nil, grant},
		"Deny via *us-east-1*": {both(deny(partner, when("StringLike", "kms:ViaService", "*us-east-1*"))), nil, grant},
		"Deny via any Region":  {both(deny(partner, when("StringLike", "kms:ViaService", "s3.*.amazonaws.com"))), nil, all},
		"Deny with a variable": {both(denyWithVariable), nil, grant},
		"IAM with a variable":  {identity: iam("Deny", ofCallersAccount, nil), commands: grant},
		"IAM for a bucket":     {identity: iam("Deny", "arn:aws:s3:::home/${aws:username}/*", nil), commands: all},
		"IAM allows east":      {identity: iam("Allow", keyARN(east, "*"), nil), commands: all},
		"IAM allows west":      {identity: iam("Allow", keyARN(west, "*"), nil), commands: grant},
		"IAM denies east":      {identity: iam("Deny", keyARN(east, "*"), nil), commands: grant},
		"IAM names both":       {identity: iam("Deny", "*", when("StringNotEquals", "aws:RequestedRegion", east, west)), commands: all},
		"IAM compares a tag":   {identity: iam("Deny", "*", when("StringEquals", "aws:username", "${aws:ResourceTag/env}")), commands: grant},
		"IAM tests a tag":      {identity: iam("Deny", "*", when("Null", "aws:ResourceTag/env", "false")), commands: grant},
	} {
		inCluster(t, c.identity, func(f *fixture) {
			id := f.keyWith(c.policies[0], c.policies[1])
			f.admin(east, "TagResource", object{"KeyId": id, "Tags": []object{{"TagKey": "env", "TagValue": "prod"}}})
			f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": id})
			f.admin(east, "CreateGrant", object{"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Encrypt"}})
			for _, region := range []string{east, west} {
				bob := "arn:aws:iam::" + partner + ":user/bob"
				f.admin(region, "CreateGrant", object{"KeyId": id, "GranteePrincipal": bob, "Operations": []string{"Encrypt"}})
			}
			f.admin(west, "DisableKey", object{"KeyId": id})
			r := f.check(trailRecord("Encrypt", id, "requestParameters.keyId", "alias/a"))
			f.expect(r, "fails "+all)
			var commands []string
			for _, finding := range r.Findings {
				if !strings.HasPrefix(finding.Fix, "this has a risk: ") {
					commands = append(commands, finding.Cause)
				}
			}
			if slices.Sort(commands); strings.Join(commands, " ") != c.commands {
				t.Errorf("%s: want commands for %q:\n%s", name, c.commands, r.Text(0))
			}
		})
	}
}

func TestViaServiceInChina(t *testing.T) {
	d := &diagnosis{check: newCheck(nil, Options{Source: "cn-north-1", Target: "cn-northwest-1"})}
	for hosts, want := range map[string]bool{
		"s3.cn-north-1.amazonaws.com.cn":                                    true,
		"s3.cn-north-?.amazonaws.com.cn":                                    true,
		"s3.cn-northwest-1.amazonaws.com":                                   true,
		"s3.*.amazonaws.com.cn":                                             false,
		"s3.cn-north-1.amazonaws.com.cn s3.cn-northwest-1.amazonaws.com.cn": false,
	} {
		test := policy.Condition{Operator: "StringLike", Key: "kms:ViaService", Values: strings.Fields(hosts)}
		if got := d.dependsOnRegion(test); got != want {
			t.Errorf("%s: depends on the Region: got %t, want %t", hosts, got, want)
		}
	}
}

func TestTagThatTheKeyPolicyTests(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		tenant := []object{allow(appRole, when("StringEquals", "kms:EncryptionContext:t", "${aws:ResourceTag/t}"))}
		id := f.keyWith(tenant, tenant)
		f.admin(east, "TagResource", object{"KeyId": id, "Tags": []object{{"TagKey": "t", "TagValue": "a"}}})
		f.expect(f.check(trailRecord("Encrypt", id, contextField, object{"t": "a"})), "fails tag",
			`the key policy tests the tag "t"`, "fix: this has a risk")
	})
}

func TestOnlyAffectedCallersMakeAFixRisky(t *testing.T) {
	sizetest.Slow(t)
	inRegion := func(effect, action, region string) object {
		condition := when("StringEquals", "aws:RequestedRegion", region)
		return object{"Effect": effect, "Action": action, "Resource": "*", "Condition": condition}
	}
	otherKey := inRegion("Allow", "kms:*", west)
	otherKey["Resource"] = keyARN("*", someKey)
	for name, c := range map[string]struct {
		account, user string
		statement     object
		risky         string
	}{
		"another account":    {partner, "bob", inRegion("Allow", "kms:*", west), ""},
		"another service":    {owner, "bob", inRegion("Allow", "s3:*", west), ""},
		"another key":        {owner, "bob", otherKey, ""},
		"without access":     {owner, "bob", inRegion("Deny", "*", east), ""},
		"stricter in target": {owner, "bob", inRegion("Allow", "kms:*", east), ""},
		"a user of the key":  {owner, "bob", inRegion("Allow", "kms:*", west), "alias"},
		"the grantee":        {owner, "ann", inRegion("Deny", "kms:Decrypt", east), "grant"},
	} {
		users := map[string][]object{owner: {}, partner: {}}
		policies := []object{{"name": "p", "document": object{"Statement": c.statement}}}
		users[c.account] = []object{{"name": c.user, "inlinePolicies": policies}}
		if c.user != "ann" {
			users[owner] = append(users[owner], object{"name": "ann"})
		}
		identity := object{"accounts": []object{{"id": owner, "users": users[owner]}, {"id": partner, "users": users[partner]}}}
		inCluster(t, identity, func(f *fixture) {
			const ann = "arn:aws:iam::" + owner + ":user/ann"
			statements := []object{delegate[0], deny(partner, when("StringLike", "aws:RequestedRegion", "us-*"))}
			id := f.keyWith(statements, statements)
			f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": id})
			f.admin(east, "CreateGrant", object{"KeyId": id, "GranteePrincipal": ann, "Operations": []string{"Encrypt", "Decrypt"}})
			r := f.check(trailRecord("Encrypt", id, "requestParameters.keyId", "alias/a",
				"userIdentity", object{"type": "IAMUser", "arn": ann, "accountId": owner}))
			f.expect(r, "fails alias grant")
			for _, finding := range r.Findings {
				if strings.HasPrefix(finding.Fix, "this has a risk") != (finding.Cause == c.risky) {
					t.Errorf("%s: want a risk only for %q, got %s", name, c.risky, finding.Fix)
				}
			}
		})
	}
}
