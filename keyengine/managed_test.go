package keyengine_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

func (fx *fixture) createManaged(r *testRegion, alias string) (keyengine.Decision, error) {
	return fx.decide(r, "", keyengine.MakeManagedKey{
		Account: account, Alias: alias, KeyID: fx.newKeyID(false), Material: fx.newMaterial(r),
	})
}

// predefined returns the account's alias/aws/ aliases that have no key yet.
func predefined(t *testing.T, fx *fixture) (names []string) {
	t.Helper()
	reply, _, err := fx.call(fx.byRegion["us-east-1"], account, "ListAliases", `{"Limit":100}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range reply.(*kmsapi.ListAliasesResponse).Aliases {
		if a.TargetKeyId == nil {
			names = append(names, *a.AliasName)
		}
	}
	return names
}

// TestEveryPredefinedAlias checks that each AWS managed key has a valid, distinct policy that names
// its service.
func TestEveryPredefinedAlias(t *testing.T) {
	w := newFixture("us-east-1")
	at := w.byRegion["us-east-1"]
	names := predefined(t, w)
	for name := range strings.FieldsSeq(`appflow cloud9 codeartifact codecommit connect dax dms ecr eks elasticache fsx
		imagebuilder kafka kendra kinesisvideo lex lightsail mq ses timestream translate workspaces`) {
		names = append(names, "alias/aws/"+name) // not listed before its first use
	}
	if len(names) != 39 {
		t.Fatalf("%d aliases, want 39: %q", len(names), names)
	}
	ids := map[string]bool{}
	for i, alias := range names {
		if _, err := w.createManaged(at, alias); err != nil {
			t.Fatalf("%s: %v", alias, err)
		}
		key := w.names[fmt.Sprintf("$k%d", i+1)]
		reply, _, err := w.call(at, account, "GetKeyPolicy", `{"KeyId":"`+key+`"}`)
		if err != nil {
			t.Fatal(err)
		}
		doc, err := policy.Parse(*reply.(*kmsapi.GetKeyPolicyResponse).Policy)
		if err != nil {
			t.Fatalf("%s: parse the key policy: %v", alias, err)
		}
		if err := doc.CheckConditions(); err != nil {
			t.Errorf("%s: the key policy has an invalid condition: %v", alias, err)
		}
		if keys := doc.UnsupportedKeys(); keys != nil {
			t.Errorf("%s: the key policy has the unsupported condition keys %v", alias, keys)
		}
		if ids[doc.ID] {
			t.Errorf("%s: another alias has the policy ID %q too", alias, doc.ID)
		}
		service := strings.TrimPrefix(alias, "alias/aws/")
		if !strings.Contains(doc.ID, service) {
			t.Errorf("%s: policy ID %q lacks %q", alias, doc.ID, service)
		}
		if err := w.try(t, at, w.caller(t, policy.Root, "root", account, nil), "DescribeKey", `{"KeyId":"`+alias+`"}`); err != nil {
			t.Errorf("%s: %v", alias, err)
		}
		ids[doc.ID] = true
	}
	if left := predefined(t, w); len(left) > 0 {
		t.Errorf("still without a key: %q", left)
	}
	w.check(t)
}

// TestManagedKeysAreNotCounted checks that AWS managed keys are exempt from the account's key
// quota.
func TestManagedKeysAreNotCounted(t *testing.T) {
	w := newFixture("us-east-1")
	at := w.byRegion["us-east-1"]
	keys := func(n uint64) { at.rows.Put([]byte("c/keys/"+account), binary.BigEndian.AppendUint64(nil, n)) }
	keys(keyengine.MaxKeysPerAccount)
	if _, err := w.createManaged(at, "alias/aws/s3"); err != nil {
		t.Fatal(err)
	}
	wantLimit(t, w, "CreateKey", `{}`)
	keys(keyengine.MaxKeysPerAccount) // the count includes the managed key, so one more key fits
	w.must(t, "us-east-1", "CreateKey", `{}`)
	wantLimit(t, w, "CreateKey", `{}`)
}

func TestMakeManagedKeyValidation(t *testing.T) {
	w := newFixture("us-east-1")
	good := keyengine.MakeManagedKey{Account: account, Alias: "alias/aws/s3", KeyID: w.newKeyID(false), Material: w.newMaterial(w.byRegion["us-east-1"])}
	for name, corrupt := range map[string]func(*keyengine.MakeManagedKey){
		"account":     func(c *keyengine.MakeManagedKey) { c.Account = "" },
		"alias":       func(c *keyengine.MakeManagedKey) { c.Alias = "alias/aws/none" },
		"no alias":    func(c *keyengine.MakeManagedKey) { c.Alias = "" },
		"key":         func(c *keyengine.MakeManagedKey) { c.KeyID = "x" },
		"multi":       func(c *keyengine.MakeManagedKey) { c.KeyID = w.newKeyID(true) },
		"no material": func(c *keyengine.MakeManagedKey) { c.Material = keyengine.NewMaterial{} },
	} {
		c := good
		corrupt(&c)
		if _, err := w.decide(w.byRegion["us-east-1"], "", c); codeOf(err) != kmsapi.ValidationException {
			t.Errorf("%s: MakeManagedKey returned %v, want ValidationException", name, err)
		}
	}
	if _, err := w.decide(w.byRegion["us-east-1"], "", good); err != nil {
		t.Error(err)
	}
}

func TestMissingManagedKeys(t *testing.T) {
	w := newFixture("us-east-1")
	v, f := w.byRegion["us-east-1"].view(), w.facts(account)
	for id, want := range map[string]bool{
		"alias/aws/s3": true, "arn:aws:kms:us-east-1:111122223333:alias/aws/s3": true,
		"arn:aws:kms:eu-west-1:111122223333:alias/aws/s3": false, "arn:aws:kms:us-east-1:444455556666:alias/aws/s3": false,
		"alias/aws/none": false, "alias/aws/": false, "alias/s3": false, "aws/s3": false, "x:alias/aws/s3": false, "": false,
	} {
		if got := len(v.MissingManagedKeys(f, "Encrypt", &kmsapi.EncryptRequest{KeyId: &id})) == 1; got != want {
			t.Errorf("%q names a missing managed key: %t, want %t", id, got, want)
		}
	}
	if _, err := w.createManaged(w.byRegion["us-east-1"], "alias/aws/s3"); err != nil {
		t.Fatal(err)
	}
	if got := v.MissingManagedKeys(f, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new("alias/aws/s3")}); len(got) > 0 {
		t.Error("existing key is still reported as missing")
	}
}

// TestManagedKeyPolicies checks operations on which the services' policies differ.
func TestManagedKeyPolicies(t *testing.T) {
	const grant = `,"GranteePrincipal":"arn:aws:iam::111122223333:root","Operations":["Decrypt"]`
	for _, c := range []struct {
		service, op, more string
		allowed           bool
	}{
		{"sqs", "CreateGrant", grant, true},
		{"s3", "CreateGrant", grant, false},
		{"sns", "Encrypt", "", false},
		{"sns", "GenerateDataKey", "", true},
		{"secretsmanager", "GenerateDataKey", "", true},
		{"dynamodb", "Encrypt", "", true},
		{"ebs", "Encrypt", "", true},
		{"acm", "Encrypt", "", false},
		{"xray", "CreateGrant", grant, true},
		{"mq", "Encrypt", "", true},
		{"cloud9", "CreateGrant", grant, false},
		{"connect", "Encrypt", "", false},
		{"ses", "Encrypt", "", false},
	} {
		w := newFixture("us-east-1")
		at := w.byRegion["us-east-1"]
		at.place.DropIn = true // a request counts as made through the key's service
		if _, err := w.createManaged(at, "alias/aws/"+c.service); err != nil {
			t.Fatal(err)
		}
		err := w.try(t, at, w.caller(t, policy.User, "user/u", account, nil), c.op, `{"KeyId":"$k1"`+c.more+`}`)
		if (err == nil) != c.allowed {
			t.Errorf("%s with the key of %s: %v", c.op, c.service, err)
		}
	}
}

// TestEveryWriteIsClassifiedForManagedKeys guards against a new write that is allowed on AWS managed keys
// only because nobody listed it.
func TestEveryWriteIsClassifiedForManagedKeys(t *testing.T) {
	const noKey, byPolicy = "names no key", "the key policy decides, and lets services manage grants"
	unrestricted := map[string]string{
		"CreateKey":                noKey,
		"DeleteAlias":              "names no key; the alias/aws/ prefix is checked instead",
		"CreateGrant":              byPolicy,
		"RetireGrant":              byPolicy,
		"RevokeGrant":              byPolicy,
		"ConnectCustomKeyStore":    noKey,
		"CreateCustomKeyStore":     noKey,
		"DeleteCustomKeyStore":     noKey,
		"DisconnectCustomKeyStore": noKey,
		"UpdateCustomKeyStore":     noKey,
	}
	for op := range kmsapi.Operations() {
		forbidden, listed := keyengine.CustomerManagedOnly(op.Name), unrestricted[op.Name] != ""
		if op.Mutating() && forbidden == listed {
			t.Errorf("%s must be either in CustomerManagedOnly or in this test's list", op.Name)
		}
	}
}
