package keyengine_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

const other = "444455556666" // a second AWS account

// caller returns Facts for a principal that has one IAM policy for each of the statements.
func (fx *fixture) caller(t *testing.T, kind policy.Kind, name, acct string, in kmsapi.Input, statements ...string) keyengine.Facts {
	t.Helper()
	who := &policy.Principal{Kind: kind, Account: acct, ARN: "arn:aws:iam::" + acct + ":" + name}
	f := fx.facts(acct)
	f.Caller.ARN = who.ARN
	own := new(policy.Policies)
	for _, s := range statements {
		doc, err := policy.ParseIdentity(`{"Version":"2012-10-17","Statement":[` + s + `]}`)
		if err != nil {
			t.Fatal(err)
		}
		own.Identity = append(own.Identity, policy.Attached{Name: "mine", Document: doc})
	}
	f.Auth = &keyengine.AuthRequest{Caller: who, Policies: own, Input: in}
	return f
}

// try runs an operation as the caller in f, with authorization, and returns only the error.
func (fx *fixture) try(t *testing.T, r *testRegion, f keyengine.Facts, op, body string) error {
	t.Helper()
	_, err := fx.attempt(t, r, f, op, body)
	return err
}

func (fx *fixture) attempt(t *testing.T, r *testRegion, f keyengine.Facts, op, body string) (any, error) {
	t.Helper()
	operation, ok := kmsapi.Lookup(op)
	if !ok {
		t.Fatalf("no operation %s", op)
	}
	in := operation.New()
	if err := in.UnmarshalJSON([]byte(fx.expand(body))); err != nil {
		t.Fatal(err)
	}
	a := *f.Auth
	a.Input, f.Auth, f.Now = in, &a, fx.time(r)
	if re, ok := in.(*kmsapi.ReEncryptRequest); ok {
		if _, err := r.view().Use(f, "ReEncryptFrom", *re.SourceKeyId); err != nil {
			return nil, err
		}
		return r.view().Use(f, "ReEncryptTo", *re.DestinationKeyId)
	}
	c, ok := fx.command(r, op, in)
	if !ok {
		return read(r.view(), f, op, in)
	}
	d, err := keyengine.Decide(r.view(), f, c)
	if err != nil {
		return nil, err
	}
	for _, m := range d.Materials {
		r.rows.Put(keyengine.SecretKey(m.ID), []byte{0x82, 1, 0x40})
	}
	for _, e := range d.Events {
		keyengine.Evolve(r.rows, r.place, e)
	}
	r.log = append(r.log, d.Events...)
	return d.Reply, nil
}

func allow(action, resource string) string {
	return `{"Effect":"Allow","Action":"` + action + `","Resource":"` + resource + `"}`
}

// delegatingPolicy returns a key policy that delegates to the account's IAM policies and includes
// the given extra statements.
func delegatingPolicy(more ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(append(more,
		`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:root"},"Action":"kms:*","Resource":"*"}`), ",") + `]}`
}

func quote(s string) string { return strings.ReplaceAll(s, `"`, `\"`) }

// TestAuthorize checks the authorization result for a table of requests and IAM policies.
func TestAuthorize(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	key := "arn:aws:kms:us-east-1:111122223333:key/"
	w.must(t, "us-east-1", "CreateKey", `{"Tags":[{"TagKey":"team","TagValue":"blue"}]}`)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{"Policy":"`+quote(delegatingPolicy(
		`{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::444455556666:root"},"Action":["kms:*"],"Resource":"*"}`,
	))+`"}`)
	w.must(t, "us-east-1", "CreateAlias", `{"AliasName":"alias/one","TargetKeyId":"$k1"}`)
	w.must(t, "us-east-1", "CreateAlias", `{"AliasName":"alias/three","TargetKeyId":"$k3"}`)
	k := func(n string) string { return key + w.names[n] }
	alias := "arn:aws:kms:us-east-1:111122223333:alias/one"
	const (
		identity        = "because no identity-based policy allows"
		hidden          = "on this resource because the resource does not exist in this Region"
		conditionPrefix = `{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":`
	)
	cases := []struct {
		name, acct string
		iam        []string
		op, body   string
		want       string // substring of the expected error; empty if allowed
	}{
		{"nothing allows", account, nil, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA=="}`, "User: arn:aws:iam::111122223333:user/u is not authorized to perform: kms:Encrypt on resource: " + k("$k1") + " " + identity + " the kms:Encrypt action"},
		{"IAM allows the key", account, []string{allow("kms:Encrypt", k("$k1"))}, "Encrypt", `{"KeyId":"alias/one","Plaintext":"eA=="}`, ""},
		{"IAM allows another key", account, []string{allow("kms:Encrypt", k("$k2"))}, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA=="}`, identity},
		{"an alias in a policy names no key", account, []string{allow("kms:Encrypt", alias)}, "Encrypt", `{"KeyId":"alias/one","Plaintext":"eA=="}`, identity},
		{"a denial wins", account, []string{allow("kms:*", "*"), `{"Effect":"Deny","Action":"kms:Encrypt","Resource":"*"}`}, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA=="}`, "with an explicit deny in an identity-based policy"},
		{"denied before the key state is checked", account, nil, "EnableKeyRotation", `{"KeyId":"$k2"}`, identity},
		{"ReEncrypt: both", account, []string{allow("kms:ReEncrypt*", "*")}, "ReEncrypt", `{"SourceKeyId":"$k1","DestinationKeyId":"$k2"}`, ""},
		{"ReEncrypt: from alone", account, []string{allow("kms:ReEncryptFrom", "*")}, "ReEncrypt", `{"SourceKeyId":"$k1","DestinationKeyId":"$k2"}`, "kms:ReEncryptTo on resource: " + k("$k2")},
		{"ReEncrypt: to alone", account, []string{allow("kms:ReEncryptTo", "*")}, "ReEncrypt", `{"SourceKeyId":"$k1","DestinationKeyId":"$k2"}`, "kms:ReEncryptFrom on resource: " + k("$k1")},
		{"ReEncrypt: to the same key", account, []string{conditionPrefix + `{"Bool":{"kms:ReEncryptOnSameKey":"true"}}}`}, "ReEncrypt", `{"SourceKeyId":"$k1","DestinationKeyId":"$k1"}`, ""},
		{"ReEncrypt: not to another", account, []string{conditionPrefix + `{"Bool":{"kms:ReEncryptOnSameKey":"true"}}}`}, "ReEncrypt", `{"SourceKeyId":"$k1","DestinationKeyId":"$k2"}`, "kms:ReEncryptFrom"},

		{"CreateKey", account, []string{allow("kms:CreateKey", "*")}, "CreateKey", `{}`, ""},
		{"CreateKey denied", account, []string{allow("kms:*", key+"*")}, "CreateKey", `{}`, "kms:CreateKey on resource: *"},
		{"CreateKey with tags needs TagResource", account, []string{allow("kms:CreateKey", "*")}, "CreateKey", `{"Tags":[{"TagKey":"a","TagValue":"b"}]}`, "kms:TagResource " + identity},
		{"CreateKey with tags, and TagResource on all keys", account, []string{allow("kms:CreateKey", "*"), allow("kms:TagResource", key+"*")}, "CreateKey", `{"Tags":[{"TagKey":"a","TagValue":"b"}]}`, ""},
		{"CreateKey with tags, and TagResource on one key", account, []string{allow("kms:CreateKey", "*"), allow("kms:TagResource", k("$k1"))}, "CreateKey", `{"Tags":[{"TagKey":"a","TagValue":"b"}]}`, identity},
		{"ListKeys lacks the caller's account", account, []string{conditionPrefix + `{"Null":{"kms:CallerAccount":"true"}}}`}, "ListKeys", `{}`, ""},
		{"a key has no tags of IAM", account, []string{conditionPrefix + `{"Null":{"iam:ResourceTag/team":"true"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, ""},
		{"CreateKey of a kind", account, []string{conditionPrefix + `{"StringEquals":{"kms:KeySpec":"HMAC_256"}}}`}, "CreateKey", `{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"}`, ""},
		{"CreateKey of another kind", account, []string{conditionPrefix + `{"StringEquals":{"kms:KeySpec":"HMAC_256"}}}`}, "CreateKey", `{}`, identity},
		{"ListKeys", account, []string{allow("kms:ListKeys", "*")}, "ListKeys", `{}`, ""},
		{"ListKeys denied", account, nil, "ListKeys", `{}`, "kms:ListKeys on resource: * " + identity},
		{"ListAliases needs no permission on the key", account, []string{allow("kms:ListAliases", "*")}, "ListAliases", `{"KeyId":"$k1"}`, ""},
		{"ListRetirableGrants", account, nil, "ListRetirableGrants", `{"RetiringPrincipal":"arn:aws:iam::111122223333:user/u"}`, "kms:ListRetirableGrants on resource: arn:aws:iam::111122223333:user/u"},

		{"CreateAlias: key permission only", account, []string{allow("kms:CreateAlias", k("$k1"))}, "CreateAlias", `{"AliasName":"alias/two","TargetKeyId":"$k1"}`, "kms:CreateAlias on resource: arn:aws:kms:us-east-1:111122223333:alias/two"},
		{"CreateAlias: alias permission only", account, []string{allow("kms:CreateAlias", "arn:aws:kms:us-east-1:111122223333:alias/two")}, "CreateAlias", `{"AliasName":"alias/two","TargetKeyId":"$k1"}`, "kms:CreateAlias on resource: " + k("$k1")},
		{"CreateAlias: both", account, []string{allow("kms:CreateAlias", "arn:aws:kms:us-east-1:111122223333:alias/two"), allow("kms:CreateAlias", k("$k1"))}, "CreateAlias", `{"AliasName":"alias/two","TargetKeyId":"$k1"}`, ""},
		{"UpdateAlias: the old key, too", account, []string{allow("kms:UpdateAlias", alias), allow("kms:UpdateAlias", k("$k2"))}, "UpdateAlias", `{"AliasName":"alias/one","TargetKeyId":"$k2"}`, "kms:UpdateAlias on resource: " + k("$k1")},
		{"UpdateAlias: the new key, too", account, []string{allow("kms:UpdateAlias", alias), allow("kms:UpdateAlias", k("$k1"))}, "UpdateAlias", `{"AliasName":"alias/one","TargetKeyId":"$k2"}`, "kms:UpdateAlias on resource: " + k("$k2")},
		{"DeleteAlias: the key, too", account, []string{allow("kms:DeleteAlias", alias)}, "DeleteAlias", `{"AliasName":"alias/one"}`, "kms:DeleteAlias on resource: " + k("$k1")},

		{"tag of the key", account, []string{conditionPrefix + `{"StringEquals":{"aws:ResourceTag/team":"blue"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, ""},
		{"tag of another key", account, []string{conditionPrefix + `{"StringEquals":{"aws:ResourceTag/team":"blue"}}}`}, "DescribeKey", `{"KeyId":"$k2"}`, identity},
		{"alias of the key", account, []string{conditionPrefix + `{"ForAnyValue:StringLike":{"kms:ResourceAliases":"alias/o*"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, ""},
		{"no such alias of the key", account, []string{conditionPrefix + `{"ForAnyValue:StringLike":{"kms:ResourceAliases":"alias/o*"}}}`}, "DescribeKey", `{"KeyId":"$k2"}`, identity},
		{"by its alias", account, []string{conditionPrefix + `{"StringEquals":{"kms:RequestAlias":"alias/one"}}}`}, "DescribeKey", `{"KeyId":"alias/one"}`, ""},
		{"not by its alias", account, []string{conditionPrefix + `{"StringEquals":{"kms:RequestAlias":"alias/one"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, identity},
		{"encryption context", account, []string{conditionPrefix + `{"StringEquals":{"kms:EncryptionContext:app":"x"}}}`}, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA==","EncryptionContext":{"App":"x"}}`, ""},
		{"another encryption context", account, []string{conditionPrefix + `{"StringEquals":{"kms:EncryptionContext:app":"x"}}}`}, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA==","EncryptionContext":{"app":"y"}}`, identity},
		{"algorithm that is the default", account, []string{conditionPrefix + `{"StringEquals":{"kms:EncryptionAlgorithm":"SYMMETRIC_DEFAULT"}}}`}, "GenerateDataKey", `{"KeyId":"$k1"}`, ""},
		{"a waiting period that is the default", account, []string{conditionPrefix + `{"NumericLessThan":{"kms:ScheduleKeyDeletionPendingWindowInDays":"30"}}}`}, "ScheduleKeyDeletion", `{"KeyId":"$k1"}`, identity},
		{"the default of another operation", account, []string{conditionPrefix + `{"StringEquals":{"kms:MessageType":"RAW"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, identity},
		{"a rotation period", account, []string{conditionPrefix + `{"NumericGreaterThan":{"kms:RotationPeriodInDays":"100"}}}`}, "EnableKeyRotation", `{"KeyId":"$k1","RotationPeriodInDays":90}`, identity},
		{"tags of the request", account, []string{conditionPrefix + `{"ForAllValues:StringEquals":{"aws:TagKeys":["team"]}}}`}, "TagResource", `{"KeyId":"$k1","Tags":[{"TagKey":"cost","TagValue":"1"}]}`, identity},
		{"a tag's value in the request", account, []string{conditionPrefix + `{"StringEquals":{"aws:RequestTag/team":"blue"}}}`}, "TagResource", `{"KeyId":"$k1","Tags":[{"TagKey":"team","TagValue":"blue"}]}`, ""},
		{"operations of a grant", account, []string{conditionPrefix + `{"ForAllValues:StringEquals":{"kms:GrantOperations":["Encrypt"]}}}`}, "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/g","Operations":["Decrypt"]}`, identity},
		{"a single-Region key has no type", account, []string{conditionPrefix + `{"Null":{"kms:MultiRegionKeyType":"true"},"Bool":{"kms:MultiRegion":"false"}}}`}, "DescribeKey", `{"KeyId":"$k1"}`, ""},

		{"cross-account by key ARN", other, []string{allow("kms:*", "*")}, "Encrypt", `{"KeyId":"` + key + `$k3","Plaintext":"eA=="}`, ""},
		{"cross-account by alias ARN", other, []string{allow("kms:*", "*")}, "Encrypt", `{"KeyId":"arn:aws:kms:us-east-1:111122223333:alias/three","Plaintext":"eA=="}`, ""},
		{"cross-account needs an IAM policy", other, nil, "Encrypt", `{"KeyId":"` + key + `$k3","Plaintext":"eA=="}`, "kms:Encrypt on this resource " + identity},
		{"cross-account unsupported operation", other, []string{allow("kms:*", "*")}, "DisableKey", `{"KeyId":"` + key + `$k3"}`, hidden},
		{"cross-account key policy omits the account", other, []string{allow("kms:*", "*")}, "Encrypt", `{"KeyId":"` + key + `$k1","Plaintext":"eA=="}`, hidden},
		{"cross-account missing key", other, []string{allow("kms:*", "*")}, "Encrypt", `{"KeyId":"` + key + `00000000-0000-0000-0000-00000000dead","Plaintext":"eA=="}`, hidden},
		{"cross-account missing alias", other, []string{allow("kms:*", "*")}, "Encrypt", `{"KeyId":"arn:aws:kms:us-east-1:111122223333:alias/none","Plaintext":"eA=="}`, hidden},
		{"cross-account ListAliases", other, []string{allow("kms:*", "*")}, "ListAliases", `{"KeyId":"` + key + `$k3"}`, "kms:ListAliases"},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			err := w.try(t, s, w.caller(t, policy.User, "user/u", c.acct, nil, c.iam...), c.op, c.body)
			switch {
			case c.want == "" && err != nil:
				t.Errorf("unexpected error: %v", err)
			case c.want != "" && (codeOf(err) != kmsapi.AccessDeniedException || !strings.Contains(err.Error(), c.want)):
				t.Errorf("got %v\nwant AccessDeniedException with %q", err, c.want)
			}
		})
	}
	w.check(t)
}

// TestDeniedKeyLooksLikeMissingKey checks that Decrypt without a KeyId returns the same error for a
// forbidden key as for a nonexistent one.
func TestDeniedKeyLooksLikeMissingKey(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	f := w.caller(t, policy.User, "user/u", account, &kmsapi.DecryptRequest{})
	nowhere := keyengine.Ref{Account: account, KeyID: "00000000-0000-0000-0000-00000000dead"}
	for _, f := range []keyengine.Facts{f, w.caller(t, policy.Root, "root", other, &kmsapi.DecryptRequest{})} {
		_, denied := s.view().UseForCiphertext(f, "Decrypt", nil, ref)
		_, absent := s.view().UseForCiphertext(f, "Decrypt", nil, nowhere)
		if codeOf(denied) != kmsapi.AccessDeniedException || denied.Error() != strings.Replace(absent.Error(), nowhere.KeyID, ref.KeyID, 1) {
			t.Errorf("errors for denied and missing keys differ:\n%v\n%v", denied, absent)
		}
	}
	for caller, want := range map[string]string{
		account: "kms:Decrypt on resource: " + keyPrefix + ref.KeyID + " because no identity-based policy",
		other:   "kms:Decrypt on the resource associated with this ciphertext because the resource does not exist",
	} {
		f := w.caller(t, policy.User, "user/u", caller, &kmsapi.DecryptRequest{})
		if _, err := s.view().UseForCiphertext(f, "Decrypt", nil, ref); !strings.Contains(message(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f = w.caller(t, policy.User, "user/u", account, &kmsapi.DecryptRequest{}, allow("kms:Decrypt", "*"))
	if _, err := s.view().UseForCiphertext(f, "Decrypt", nil, ref); err != nil {
		t.Errorf("authorized caller was denied: %v", err)
	}
}

// TestGrantLifecycle checks that a grant authorizes only its grantee, within its constraints. It
// works immediately with a token, after a delay without one, and not after revocation.
func TestGrantLifecycle(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	grantee := w.caller(t, policy.User, "user/g", account, nil)
	const encrypt = `{"KeyId":"$k1","Plaintext":"eA==","EncryptionContext":{"app":"x"}}`
	step := func(what string, f keyengine.Facts, op, body, code string) {
		t.Helper()
		if err := w.try(t, s, f, op, body); codeOf(err) != code {
			t.Errorf("%s: %v, want %s", what, err, code)
		}
	}
	step("before", grantee, "Encrypt", encrypt, kmsapi.AccessDeniedException)
	w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/g","Operations":["Encrypt","CreateGrant"],
		"Constraints":{"EncryptionContextSubset":{"app":"x"}}}`)
	step("within the constraints", grantee, "Encrypt", encrypt, "")
	step("without the context", grantee, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA=="}`, kmsapi.AccessDeniedException)
	step("another operation", grantee, "Decrypt", `{"KeyId":"$k1"}`, kmsapi.AccessDeniedException)
	step("another user", w.caller(t, policy.User, "user/h", account, nil), "Encrypt", encrypt, kmsapi.AccessDeniedException)

	slow := grantee
	late := *grantee.Auth
	late.HideGrant = func(_ keyengine.GrantRef, age int64) bool { return age < 300_000 }
	slow.Auth = &late
	step("too new", slow, "Encrypt", encrypt, kmsapi.AccessDeniedException)
	token := late
	token.Tokens = []keyengine.GrantRef{{Key: keyengine.Ref{Account: account, KeyID: w.names["$k1"]}, ID: w.names["$g1"]}}
	withToken := slow
	withToken.Auth = &token
	step("with its token", withToken, "Encrypt", encrypt, "")
	w.now += 300_000
	step("old enough", slow, "Encrypt", encrypt, "")

	const child = `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/c","Operations":["Encrypt"],"Constraints":`
	step("a child as strict", grantee, "CreateGrant", child+`{"EncryptionContextSubset":{"app":"x","more":"y"}}}`, "")
	step("a looser child", grantee, "CreateGrant", child+`{"EncryptionContextSubset":{"more":"y"}}}`, kmsapi.AccessDeniedException)
	step("a wider child", grantee, "CreateGrant", strings.Replace(child, `"Encrypt"`, `"Decrypt"`, 1)+`{"EncryptionContextSubset":{"app":"x"}}}`, kmsapi.AccessDeniedException)

	step("unrelated caller cannot retire", grantee, "RetireGrant", `{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","GrantId":"$g1"}`, kmsapi.AccessDeniedException)
	w.must(t, "us-east-1", "RevokeGrant", `{"KeyId":"$k1","GrantId":"$g1"}`)
	step("revoked", grantee, "Encrypt", encrypt, kmsapi.AccessDeniedException)
	step("revoked, with its token", withToken, "Encrypt", encrypt, kmsapi.AccessDeniedException)
	step("child grant survives revocation", w.caller(t, policy.User, "user/c", account, nil), "Encrypt", `{"KeyId":"$k1","Plaintext":"eA==","EncryptionContext":{"app":"x","more":"y"}}`, "")
	w.check(t)
}

// TestRetiringPrincipal checks that a grant's retiring principal can retire it from another
// account.
func TestRetiringPrincipal(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/g","RetiringPrincipal":"arn:aws:iam::444455556666:user/r","Operations":["Encrypt"]}`)
	const retire = `{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","GrantId":"$g1"}`
	if err := w.try(t, s, w.caller(t, policy.User, "user/g", account, nil), "RetireGrant", retire); codeOf(err) != kmsapi.AccessDeniedException {
		t.Errorf("its grantee: %v", err)
	}
	if err := w.try(t, s, w.caller(t, policy.User, "user/x", other, nil), "RetireGrant", strings.Replace(retire, "$g1", strings.Repeat("0", 64), 1)); codeOf(err) != kmsapi.AccessDeniedException {
		t.Errorf("other account, nonexistent grant: %v", err)
	}
	if err := w.try(t, s, w.caller(t, policy.User, "user/r", other, nil), "RetireGrant", retire); codeOf(err) != kmsapi.AccessDeniedException {
		t.Errorf("its retiring principal, without an IAM policy: %v", err)
	}
	if err := w.try(t, s, w.caller(t, policy.User, "user/r", other, nil, allow("kms:RetireGrant", "*")), "RetireGrant", retire); err != nil {
		t.Errorf("its retiring principal: %v", err)
	}
}

// TestRetireGrantConditions checks real and simulated requests under a key policy that denies them in vain.
func TestRetireGrantConditions(t *testing.T) {
	for condition, want := range map[string]string{
		`{"StringEquals":{"kms:GrantConstraintType":"EncryptionContextSubset"}}`: kmsapi.AccessDeniedException,
		`{"StringEquals":{"kms:GrantConstraintType":"EncryptionContextEquals"}}`: "",
		`{"StringEquals":{"kms:EncryptionContext:app":"x"}}`:                     kmsapi.AccessDeniedException,
		`{"StringEquals":{"kms:EncryptionContext:app":"y"}}`:                     "",
		`{"ForAnyValue:StringEquals":{"kms:EncryptionContextKeys":"app"}}`:       kmsapi.AccessDeniedException,
	} {
		w := newFixture("us-east-1")
		s := w.byRegion["us-east-1"]
		w.must(t, "us-east-1", "CreateKey", `{"Policy":"`+quote(delegatingPolicy(`{"Effect":"Deny","Principal":"*","Action":"kms:RetireGrant","Resource":"*"}`))+`"}`)
		w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/g","Operations":["Encrypt","RetireGrant"],"Constraints":{"EncryptionContextSubset":{"app":"x"}}}`)
		w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/h","Operations":["Encrypt"]}`)
		f := w.caller(t, policy.User, "user/g", account, nil, `{"Effect":"Deny","Action":"*","Resource":"*","Condition":`+condition+`}`)
		simulated := s.view().CheckPermission(f, "RetireGrant", w.names["$k1"])
		denial := &kmsapi.Denial{Check: kmsapi.CheckKey, Action: "kms:RetireGrant", Resource: keyPrefix + w.names["$k1"], Grant: w.names["$g2"]}
		if err := s.view().RepeatCheck(f, denial); codeOf(err) != kmsapi.AccessDeniedException {
			t.Errorf("%s: for another user's grant, got %v", condition, err)
		}
		err := w.try(t, s, f, "RetireGrant", `{"KeyId":"`+keyPrefix+`$k1","GrantId":"$g1"}`)
		if codeOf(err) != want || message(simulated) != message(err) {
			t.Errorf("%s: got %v, simulated %v, want %q", condition, err, simulated, want)
		}
	}
}

// TestLockout checks that a key policy must allow the caller to replace it, unless the safety check
// is bypassed.
func TestLockout(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	admin := w.caller(t, policy.User, "user/a", account, nil, allow("kms:*", "*"))
	admin.Identify = func(p string) (string, bool) { return "", !strings.HasSuffix(p, "/nobody") }
	root := w.caller(t, policy.Root, "root", account, nil)
	only := func(who string) string {
		return quote(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"` + who + `"},"Action":"kms:*","Resource":"*"}]}`)
	}
	cases := []struct {
		name string
		f    keyengine.Facts
		text string
		more string
		want string
	}{
		{"for another user", admin, only("arn:aws:iam::111122223333:user/b"), "", "MalformedPolicyDocumentException: The new key policy will not allow you to update the key policy in the future."},
		{"for the caller", admin, only("arn:aws:iam::111122223333:user/a"), "", ""},
		{"for the account, whose IAM policies allow it", admin, only("arn:aws:iam::111122223333:root"), "", ""},
		{"for an unknown user", admin, only("arn:aws:iam::111122223333:user/nobody"), `,"BypassPolicyLockoutSafetyCheck":true`, "MalformedPolicyDocumentException: Policy contains a statement with one or more invalid principals."},
		{"root for a user", root, only("arn:aws:iam::111122223333:user/a"), "", "MalformedPolicyDocumentException: The new key policy will not allow you to update the key policy in the future."},
		{"root for a user, with bypass", root, only("arn:aws:iam::111122223333:user/a"), `,"BypassPolicyLockoutSafetyCheck":true`, ""},
	}
	for _, c := range cases {
		for op, body := range map[string]string{
			"CreateKey":    `{"Policy":"` + c.text + `"` + c.more + `}`,
			"PutKeyPolicy": `{"KeyId":"$k1","Policy":"` + c.text + `"` + c.more + `}`,
		} {
			err := w.try(t, s, c.f, op, body)
			if got := message(err); got != c.want {
				t.Errorf("%s, %s: %s, want %s", c.name, op, got, c.want)
			}
		}
		w.must(t, "us-east-1", "PutKeyPolicy", `{"KeyId":"$k1","Policy":"`+quote(delegatingPolicy())+`"}`)
	}
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// TestAuditOnlyMode checks that denials are reported but not enforced, except for missing keys and
// operations that never work across accounts.
func TestAuditOnlyMode(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	var decisions []keyengine.AuthDecision
	f := w.caller(t, policy.User, "user/u", account, nil)
	f.Auth.AuditOnly, f.Auth.OnDecision = true, func(d keyengine.AuthDecision) { decisions = append(decisions, d) }
	if err := w.try(t, s, f, "DisableKey", `{"KeyId":"$k1"}`); err != nil {
		t.Fatal(err)
	}
	if len(decisions) != 1 {
		t.Fatalf("decisions = %+v, want exactly 1", decisions)
	}
	if !decisions[0].AuditOnly {
		t.Error("the decision was enforced, want a soft one")
	}
	if decisions[0].Action != "kms:DisableKey" {
		t.Errorf("Action = %q, want kms:DisableKey", decisions[0].Action)
	}
	if want := "not authorized to perform: kms:DisableKey"; !strings.Contains(decisions[0].Message, want) {
		t.Errorf("message %q lacks %q", decisions[0].Message, want)
	}
	crossAccount := w.caller(t, policy.User, "user/u", other, nil, allow("kms:*", "*"))
	crossAccount.Auth.AuditOnly = true
	for _, op := range []string{"DescribeKey", "EnableKey"} {
		id := "arn:aws:kms:us-east-1:111122223333:key/00000000-0000-0000-0000-00000000dead"
		if op == "EnableKey" {
			id = "arn:aws:kms:us-east-1:111122223333:key/$k1"
		}
		if err := w.try(t, s, crossAccount, op, `{"KeyId":"`+id+`"}`); codeOf(err) != kmsapi.AccessDeniedException {
			t.Errorf("cross-account %s: %v", op, err)
		}
	}
}

// TestExplainReportsNearMisses checks that Explain lists the grants and statements that almost
// matched.
func TestExplainReportsNearMisses(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"arn:aws:iam::111122223333:user/u","Operations":["Encrypt"]}`)
	f := w.caller(t, policy.User, "user/u", account, nil, `{"Sid":"Office","Effect":"Allow","Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"kms:RequestAlias":"alias/x"}}}`)
	var decisions keyengine.AuthDecision
	f.Auth.Explain, f.Auth.OnDecision = true, func(d keyengine.AuthDecision) { decisions = d }
	f.Auth.HideGrant = func(_ keyengine.GrantRef, age int64) bool { return age < 1000 }
	if err := w.try(t, s, f, "Encrypt", `{"KeyId":"$k1","Plaintext":"eA=="}`); codeOf(err) != kmsapi.AccessDeniedException {
		t.Fatal(err)
	}
	var all []string
	for _, n := range decisions.NearMisses {
		all = append(all, n.String()+": "+strings.Join(n.Failed, ", "))
	}
	text := strings.Join(all, "\n")
	for _, want := range []string{"Office", "kms:RequestAlias", "it is absent", "grant " + w.names["$g1"], "too new"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// TestManagedKeyAccess checks that an AWS managed key is usable only through its service, by its own
// account's principals.
func TestManagedKeyAccess(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	id := w.newKeyID(false)
	if _, err := w.decide(s, account, keyengine.MakeManagedKey{Account: account, Alias: "alias/aws/s3", KeyID: id, Material: keyengine.NewMaterial{ID: family.MaterialID{1}}}); err != nil {
		t.Fatal(err)
	}
	user := w.caller(t, policy.User, "user/u", account, nil)
	for _, via := range []string{"", "ssm"} {
		user.Auth.ViaService = via
		err := w.try(t, s, user, "Encrypt", `{"KeyId":"alias/aws/s3","Plaintext":"eA=="}`)
		if codeOf(err) != kmsapi.AccessDeniedException {
			t.Errorf("through the service %q: %v, want a denial", via, err)
		}
	}
	user.Auth.ViaService = "s3"
	if err := w.try(t, s, user, "Encrypt", `{"KeyId":"alias/aws/s3","Plaintext":"eA=="}`); err != nil {
		t.Errorf("of its account: %v", err)
	}
	outsider := w.caller(t, policy.User, "user/u", other, nil, allow("kms:*", "*"))
	outsider.Auth.ViaService = "s3"
	if err := w.try(t, s, outsider, "Encrypt", `{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","Plaintext":"eA=="}`); codeOf(err) != kmsapi.AccessDeniedException {
		t.Errorf("of another account: %v", err)
	}
}
