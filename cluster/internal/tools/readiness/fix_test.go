package readiness

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/endpoint"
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
func TestRiskyFixesAreDescribed(t *testing.T) {
	iam := func(effect, resource string, condition object) object {
		s := object{"Effect": effect, "Action": "kms:*", "Resource": resource}
		if condition != nil {
			s["Condition"] = condition
		}
		user := object{"name": "bob", "inlinePolicies": []object{{"name": "p", "document": object{"Version": "2012-10-17", "Statement": s}}}}
		return object{"accounts": []object{{"id": partner, "users": []object{user}}}}
	}
	both := func(s object) [2][]object { return [2][]object{{s}, {s}} }
	except := func(principals ...string) []object {
		s := deny("", nil)
		delete(s, "Principal")
		s["NotPrincipal"] = object{"AWS": append(principals, ownerRoot, appRole, "arn:aws:sts::"+owner+":assumed-role/app/web-1")}
		return []object{s}
	}
	const ofCallersAccount = "arn:aws:kms:" + east + ":${aws:PrincipalAccount}:key/*"
	denyWithVariable := deny(partner, nil)
	denyWithVariable["Resource"] = ofCallersAccount
	const all, none = "alias grant replica-state", ""
	for name, c := range map[string]struct {
		policies [2][]object
		identity any
		commands string
	}{
		"same":                 {both(deny(partner, nil)), nil, all},
		"stricter replica":     {[2][]object{{allow(partner, nil)}, {deny(partner, nil)}}, nil, all},
		"Deny is missing":      {[2][]object{{deny(partner, nil)}, nil}, nil, none},
		"Deny exempts more":    {[2][]object{except(), except(partner)}, nil, none},
		"further Allow":        {[2][]object{nil, {allow(partner, nil)}}, nil, "grant"},
		"Deny for the primary": {both(deny(partner, when("StringEquals", "kms:MultiRegionKeyType", "PRIMARY"))), nil, none},
		"Deny for us-*":        {both(deny(partner, when("StringLike", "aws:RequestedRegion", "us-*"))), nil, none},
		"Region in a context":  {both(deny(partner, when("StringLike", "kms:EncryptionContext:r", "*us-east-1"))), nil, none},
		"Deny via *us-east-1*": {both(deny(partner, when("StringLike", "kms:ViaService", "*us-east-1*"))), nil, none},
		"Deny via any Region":  {both(deny(partner, when("StringLike", "kms:ViaService", "s3.*.amazonaws.com"))), nil, all},
		"Deny with a variable": {both(denyWithVariable), nil, none},
		"IAM with a variable":  {identity: iam("Deny", ofCallersAccount, nil), commands: none},
		"IAM for a bucket":     {identity: iam("Deny", "arn:aws:s3:::home/${aws:username}/*", nil), commands: all},
		"IAM allows east":      {identity: iam("Allow", keyARN(east, "*"), nil), commands: all},
		"IAM allows west":      {identity: iam("Allow", keyARN(west, "*"), nil), commands: none},
		"IAM denies east":      {identity: iam("Deny", keyARN(east, "*"), nil), commands: none},
		"IAM names both":       {identity: iam("Deny", "*", when("StringNotEquals", "aws:RequestedRegion", east, west)), commands: all},
		"IAM compares a tag":   {identity: iam("Deny", "*", when("StringEquals", "aws:username", "${aws:ResourceTag/env}")), commands: none},
		"IAM tests a tag":      {identity: iam("Deny", "*", when("Null", "aws:ResourceTag/env", "false")), commands: none},
	} {
		inCluster(t, c.identity, func(f *fixture) {
			id := f.keyWith(c.policies[0], c.policies[1])
			f.admin(east, "TagResource", object{"KeyId": id, "Tags": []object{{"TagKey": "env", "TagValue": "prod"}}})
			f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": id})
			f.admin(east, "CreateGrant", object{"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Encrypt"}})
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
	d := &diagnosis{check: newCheck(nil, Options{Region: "cn-north-1", ReadyIn: "cn-northwest-1"})}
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
