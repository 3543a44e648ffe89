package readiness

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestCreateGrant(t *testing.T) {
	sizetest.Slow(t)
	create := func(id, operation string, changes ...any) object {
		parameters := object{
			"keyId": id, "granteePrincipal": "ec2." + east + ".amazonaws.com", "operations": []string{operation},
			"constraints": object{"encryptionContextSubset": object{"aws:ebs:id": "vol-1"}},
		}
		return trailRecord("CreateGrant", id, append(changes, "requestParameters", parameters)...)
	}
	only := func(operator, key, value string) []object {
		return []object{allow(appRole, when(operator, key, value))}
	}
	// The fixture's policy leaves CreateGrant to IAM, so only a Deny makes it fail.
	unless := func(operator, key, value string) []object {
		s := allow(appRole, when(operator, key, value))
		s["Effect"] = "Deny"
		return []object{direct[0], s}
	}
	viaEC2 := []any{"userIdentity.invokedBy", "ec2.amazonaws.com"}
	inCluster(t, nil, func(f *fixture) {
		id := f.keyWith(direct, unless("ForAnyValue:StringNotEquals", "kms:GrantOperations", "Decrypt"))
		f.expect(f.check(create(id, "Decrypt"), create(id, "Encrypt")), "fails key-policy", "1 would work, 1 would fail")

		works := trailRecord("Encrypt", f.keyWith(direct, direct))
		for _, inWest := range [][]object{
			only("Bool", "kms:GrantIsForAWSResource", "true"),
			only("StringEquals", "kms:GranteePrincipal", "ec2."+west+".amazonaws.com"),
			only("StringLike", "kms:EncryptionContext:aws:ebs:id", "vol-*"),
		} {
			f.expect(f.check(works, create(f.keyWith(direct, inWest), "Decrypt", viaEC2...)), "works", "2 would work")
		}

		for _, id := range []string{
			f.keyWith(direct, unless("StringNotEquals", "aws:SourceVpce", "vpce-1")),
			f.keyWith(direct, unless("StringNotEquals", "kms:EncryptionContext:aws:ebs:id", "vol-1")),
		} {
			f.expect(f.check(works, create(id, "Decrypt", viaEC2...)), "works", "1 would work", "these work, although")
		}
		denied := unless("Null", "kms:GranteePrincipal", "false")
		f.expect(f.check(works, create(f.keyWith(denied, denied), "Decrypt", viaEC2...)), "works", "no longer needed")

		signing := f.createKey(object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}, keyPolicy())
		f.expect(f.check(create(signing, "Sign")), "unknown", "1 would work", "no client has used a key")
		f.admin(west, "DisableKey", object{"KeyId": signing})
		f.expect(f.check(create(signing, "Sign")), "fails replica-state")
	})
}

func TestServicesOwnRequests(t *testing.T) {
	sizetest.Slow(t)
	const global, inEast, inWest = "logs.amazonaws.com", "logs." + east + ".amazonaws.com", "logs." + west + ".amazonaws.com"
	logGroup := func(region string) string { return "arn:aws:logs:" + region + ":" + owner + ":log-group:app" }
	service := func(name, key, region string) []object {
		s := allow("", when("ArnLike", key, logGroup(region)))
		s["Principal"] = object{"Service": name}
		return []object{s}
	}
	const pair = "kms:EncryptionContext:aws:logs:arn"
	write := func(id, name string) object {
		return trailRecord("Encrypt", id, "userIdentity", object{"type": "AWSService", "invokedBy": name},
			contextField, object{"aws:logs:arn": logGroup(east)})
	}
	inCluster(t, nil, func(f *fixture) {
		own := service(inEast, pair, east)
		good := f.keyWith(own, service(inWest, pair, west))
		if r := f.check(write(good, global)); len(r.Warnings) > 0 {
			t.Errorf("a correct replica has the warnings %v", r.Warnings)
		}
		works := trailRecord("Encrypt", f.keyWith(direct, direct))
		f.expect(f.check(write(good, inEast)), "unknown", "1 would work", "no client has used a key")
		f.expect(f.check(write(good, "AWS Internal")), "unknown", "1 not evaluated")
		for _, c := range []struct {
			replica    []object
			want, text string
		}{
			{service(inWest, pair, west), "works", "has the same name in " + west},
			{own, "fails key-policy", inWest},
			{service(inWest, pair, east), "fails key-policy", logGroup(west)},
			{service(global, pair, west), "works", "also acts as " + global},
			{service(inWest, "aws:SourceArn", west), "works", "although the answer depends on aws:SourceArn"},
		} {
			id := f.keyWith(own, c.replica)
			f.expect(f.check(works, write(id, inEast), write(id, global)), c.want, c.text)
		}

		for _, id := range []string{f.keyWith(nil, nil), f.createKey(object{"Policy": keyPolicy()}, "")} {
			f.expect(f.check(works, write(id, inEast)), "works", "no longer needed, because "+east+" now rejects them")
		}

		// The service gets its grant in the other Region when its resource is created there.
		id := f.keyWith(nil, nil)
		f.admin(east, "CreateGrant", object{
			"KeyId": id, "GranteePrincipal": inEast, "Operations": []string{"Encrypt"},
			"Constraints": object{"EncryptionContextSubset": object{"aws:logs:arn": logGroup(east)}},
		})
		f.expect(f.check(works, write(id, inEast)), "works", "although a grant allows")
		f.admin(west, "DisableKey", object{"KeyId": id})
		f.expect(f.check(write(id, inEast)), "fails replica-state", "0 assumed, 1 failing")
	})
}

func TestOnlyCloudTrailLacksFactsOfAService(t *testing.T) {
	client := trailRecord("Encrypt", "mrk-1")
	service := trailRecord("Encrypt", "mrk-1",
		"userIdentity", object{"type": "AWSService", "invokedBy": "logs.amazonaws.com"})
	for _, c := range []struct {
		name              string
		record            object
		external, unknown bool
	}{
		{"service in CloudTrail", service, true, true},
		{"service in the audit log", service, false, false},
		{"client in CloudTrail", client, true, false},
	} {
		var r record
		if err := json.Unmarshal([]byte(jsonText(c.record)), &r); err != nil {
			t.Fatal(err)
		}
		g, _ := newCheck(nil, Options{Source: east, Target: west, External: c.external}).newGroup(&r)
		for _, key := range []string{"kms:calleraccount", "kms:viaservice"} {
			value, listed := g.Keys[0].request.Facts[key]
			if got := listed && value == ""; got != c.unknown {
				t.Errorf("%s: %s is unknown: %t, want %t", c.name, key, got, c.unknown)
			}
		}
	}
}

func TestLostBucketIsAMissingFact(t *testing.T) {
	sizetest.Slow(t)
	const key = "kms:EncryptionContext:aws:s3:arn"
	pair := object{"aws:s3:arn": "arn:aws:s3:::orders/a"}
	read := func(id string) object {
		return trailRecord("Decrypt", id, "userIdentity.invokedBy", "s3.amazonaws.com", contextField, pair)
	}
	like := func(pattern string) object { return when("StringLike", key, "arn:aws:s3:::"+pattern) }
	inCluster(t, nil, func(f *fixture) {
		for want, policies := range map[string][][]object{
			"unknown missing-fact": {
				{allow(appRole, like("orders/*"))},
				{allow(appRole, like("standby/*"))},
				{direct[0], deny("*", like("secret*"))},
			},
			"works": {
				{direct[0], allow(appRole, like("orders/*"))},
				{allow(appRole, like("*"))},
				{allow(appRole, when("Null", key, "false")), allow(partner, like("orders/*"))},
			},
			"fails key-policy": {{allow(appRole, like("*/b"))}},
		} {
			for _, replica := range policies {
				f.expect(f.check(read(f.keyWith(direct, replica))), want)
			}
		}

		id := f.keyWith(nil, nil)
		grant := object{
			"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Decrypt"},
			"Constraints": object{"EncryptionContextSubset": pair},
		}
		f.admin(east, "CreateGrant", grant)
		f.expect(f.check(read(id)), "fails grant", "a grant of its own")
		f.admin(west, "CreateGrant", grant)
		f.expect(f.check(read(id)), "unknown missing-fact", "the service's resource in "+west)
		f.expect(f.check(trailRecord("Decrypt", id, contextField, pair)), "works") // a client sends the same context
	})
}

func TestEveryRequestIsCountedOnce(t *testing.T) {
	identity := object{"accounts": []object{{"id": owner, "users": []object{{"name": "ann", "policies": []string{"AdministratorAccess"}}}}}}
	ann := object{"type": "IAMUser", "arn": "arn:aws:iam::" + owner + ":user/ann", "accountId": owner}
	office := []object{allow(ownerRoot, when("IpAddress", "aws:SourceIp", "192.0.2.0/24"))}
	inCluster(t, identity, func(f *fixture) {
		id := f.keyWith(delegate, delegate)
		proved := trailRecord("Encrypt", id, "userIdentity", ann, "eventID", "1")
		r := f.check(
			proved, proved,
			trailRecord("Encrypt", id, "userIdentity", ann, "eventID", "2"),
			trailRecord("Encrypt", id, "requestParameters.keyId", keyARN(east, id)),
			trailRecord("Encrypt", f.keyWith(office, office), "userIdentity", ann),
			trailRecord("CreateGrant", id, "userIdentity", ann),
			trailRecord("Encrypt", f.keyWith(delegate, nil), "eventID", "1"),
			trailRecord("Encrypt", id, "requestParameters", nil),
			trailRecord("RetireGrant", id),
			trailRecord("ListKeys", "", "resources", nil),
		)
		f.expect(r, "fails key-policy missing-fact", "4 would work", "2 proved, 3 assumed, 1 failing, 1 unknown, 1 not evaluated")
		var names []string
		for _, a := range r.Assumptions {
			names = append(names, a.Name)
		}
		slices.Sort(names)
		if want := []string{"arn", "iam", "source-ip", unproved}; !slices.Equal(names, want) {
			t.Errorf("got the assumptions %v, want %v", names, want)
		}
	})
}
