package keyengine_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// shares parses an identity file with AWS RAM shares, after expanding placeholders such as $k1.
func (fx *fixture) shares(t *testing.T, text string) *identity.Directory {
	t.Helper()
	d, err := identity.Parse([]byte(fx.expand(text)))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const keyPrefix = "arn:aws:kms:us-east-1:" + account + ":key/"

// TestSharedKeys checks that using a key shared through AWS RAM requires permission from both the
// share and the caller's IAM policies.
func TestSharedKeys(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{"KeySpec":"ECC_NIST_P256","KeyUsage":"SIGN_VERIFY"}`)
	w.must(t, "us-east-1", "CreateKey", `{"Policy":"`+quote(delegatingPolicy(`{"Effect":"Deny","Principal":{"AWS":"`+other+`"},"Action":"kms:Encrypt","Resource":"*"}`))+`"}`)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "DescribeKey", `{"KeyId":"$k1"}`)
	d := w.shares(t, `
shares:
- {keys: [`+keyPrefix+`$k1, `+keyPrefix+`$k3], principals: ["`+other+`"]}
- {keys: [`+keyPrefix+`$k2], principals: ["arn:aws:iam::`+other+`:user/signer"], actions: [kms:Sign, kms:GetPublicKey]}
`)
	const hiddenWords = "on this resource because the resource does not exist in this Region, no resource-based policies allow access, or a resource-based policy explicitly denies access"
	everything := allow("kms:*", "*")
	sign := `{"KeyId":"` + keyPrefix + `$k2","Message":"AA==","SigningAlgorithm":"ECDSA_SHA_256"}`
	for _, c := range []struct{ what, user, iam, op, body, want string }{
		{"Encrypt", "u", everything, "Encrypt", `{"KeyId":"` + keyPrefix + `$k1","Plaintext":"eA=="}`, ""},
		{"DescribeKey", "u", everything, "DescribeKey", `{"KeyId":"` + keyPrefix + `$k1"}`, ""},
		{"ListGrants", "u", everything, "ListGrants", `{"KeyId":"` + keyPrefix + `$k1"}`, ""},
		{"IAM does not allow it", "u", allow("kms:Decrypt", "*"), "Encrypt", `{"KeyId":"` + keyPrefix + `$k1","Plaintext":"eA=="}`, "no identity-based policy"},
		{"a grant of the caller's own", "u", everything, "CreateGrant", `{"KeyId":"` + keyPrefix + `$k1","GranteePrincipal":"` + alice + `","Operations":["Decrypt"]}`, hiddenWords},
		{"a denial in the other policy wins", "u", everything, "Encrypt", `{"KeyId":"` + keyPrefix + `$k3","Plaintext":"eA=="}`, hiddenWords},
		{"which is about one action", "u", everything, "GenerateDataKey", `{"KeyId":"` + keyPrefix + `$k3","KeySpec":"AES_256"}`, ""},
		{"what does not work across accounts", "u", everything, "GetKeyPolicy", `{"KeyId":"` + keyPrefix + `$k1"}`, hiddenWords},
		{"a key that is not shared", "u", everything, "Encrypt", `{"KeyId":"` + keyPrefix + `$k4","Plaintext":"eA=="}`, hiddenWords},
		{"Sign", "signer", everything, "Sign", sign, ""},
		{"Sign by another user", "u", everything, "Sign", sign, hiddenWords},
		{"what the permission lacks", "signer", everything, "DescribeKey", `{"KeyId":"` + keyPrefix + `$k2"}`, hiddenWords},
	} {
		who := w.caller(t, policy.User, "user/"+c.user, other, nil, c.iam)
		who.Auth.Shares = d
		err := w.try(t, s, who, c.op, c.body)
		if c.want == "" && err != nil || c.want != "" && (codeOf(err) != kmsapi.AccessDeniedException || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}

	owner := w.caller(t, policy.Root, "root", account, nil)
	owner.Auth.Shares = d
	for _, c := range []struct{ op, body, want string }{
		{"ListKeyPolicies", `{"KeyId":"$k1"}`, `{"PolicyNames":["AWS_RAM","default"],"Truncated":false}`},
		{"ListKeyPolicies", `{"KeyId":"$k4"}`, `{"PolicyNames":["default"],"Truncated":false}`},
		{"GetKeyPolicy", `{"KeyId":"$k1","PolicyName":"AWS_RAM"}`, `"AWS_RAM"`},
		{"GetKeyPolicy", `{"KeyId":"$k4","PolicyName":"AWS_RAM"}`, "NotFoundException: No such policy exists"},
		{"GetKeyPolicy", `{"KeyId":"$k1","PolicyName":"other"}`, "NotFoundException: No such policy exists"},
		{"PutKeyPolicy", `{"KeyId":"$k1","PolicyName":"AWS_RAM","Policy":"` + quote(delegatingPolicy()) + `"}`, "ValidationException: The AWS_RAM policy can only be managed by the RAM service."},
	} {
		out, err := w.attempt(t, s, owner, c.op, c.body)
		got := fmt.Sprint(err)
		if err == nil {
			b, _ := json.Marshal(out)
			got = string(b)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s %s: %s, want %s", c.op, c.body, got, c.want)
		}
	}
	w.check(t)
}

// TestListSharedKeys checks ListKeys pagination for each ResourceOwners value. Own keys must come
// before shared keys.
func TestListSharedKeys(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	for range 3 {
		w.must(t, "us-east-1", "CreateKey", `{}`)
	}
	if _, err := w.createManaged(s, "alias/aws/s3"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := w.attempt(t, s, w.caller(t, policy.Root, "root", other, nil), "CreateKey", `{}`); err != nil {
			t.Fatal(err)
		}
	}
	w.must(t, "us-east-1", "DisableKey", `{"KeyId":"$k2"}`)
	managed := ""
	for _, k := range list(t, w, account, nil, "") {
		if w.names["$k1"] != k && w.names["$k2"] != k && w.names["$k3"] != k {
			managed = k
		}
	}
	d := w.shares(t, `
shares:
- {keys: [`+keyPrefix+`$k1, `+keyPrefix+`$k2, `+keyPrefix+managed+`, `+keyPrefix+`00000000-0000-0000-0000-00000000dead], principals: ["`+other+`"]}
- {keys: ["arn:aws:kms:eu-west-1:`+account+`:key/$k3"], principals: ["`+other+`"]}
- {keys: [`+keyPrefix+`$k1], principals: ["arn:aws:iam::`+other+`:role/r", "`+account+`"]}
`)
	if managed == "" {
		t.Fatal("no AWS managed key")
	}
	for owners, want := range map[string]int{
		"": 2, `"SELF"`: 2, `"OTHER_ACCOUNTS_VIA_RAM"`: 2, `"SELF","OTHER_ACCOUNTS_VIA_RAM"`: 4, `"OTHER_ACCOUNTS_VIA_RAM","SELF"`: 4,
	} {
		ids := list(t, w, other, d, owners)
		if len(ids) != want {
			t.Errorf("owners [%s]: %d keys, want %d", owners, len(ids), want)
		}
		for i, id := range ids {
			shared := id == w.names["$k1"] || id == w.names["$k2"]
			if wants := strings.Contains(owners, "RAM") && i >= want-2; shared != wants {
				t.Errorf("owners [%s]: key %d is shared: %t", owners, i, shared)
			}
		}
	}
	if ids := list(t, w, account, d, `"OTHER_ACCOUNTS_VIA_RAM"`); len(ids) != 0 {
		t.Errorf("the owner's own keys are listed as shared: %v", ids)
	}
	_, err := w.attempt(t, s, w.caller(t, policy.Root, "root", other, nil), "ListKeys", `{"ResourceOwners":["OTHER_ACCOUNTS_VIA_RAM"],"Marker":"nonsense"}`)
	if codeOf(err) != kmsapi.InvalidMarkerException {
		t.Errorf("invalid marker: %v", err)
	}
}

// list pages through ListKeys one key at a time and returns the key IDs.
func list(t *testing.T, fx *fixture, acct string, d *identity.Directory, owners string) (ids []string) {
	t.Helper()
	who := fx.caller(t, policy.Root, "root", acct, nil)
	who.Auth.Shares = d
	marker := ""
	for range 20 {
		members := []string{`"Limit":1`}
		if owners != "" {
			members = append(members, `"ResourceOwners":[`+owners+`]`)
		}
		if marker != "" {
			members = append(members, `"Marker":"`+marker+`"`)
		}
		out, err := fx.attempt(t, fx.byRegion["us-east-1"], who, "ListKeys", "{"+strings.Join(members, ",")+"}")
		if err != nil {
			t.Fatal(err)
		}
		page := out.(*kmsapi.ListKeysResponse)
		for _, k := range page.Keys {
			ids = append(ids, *k.KeyId)
		}
		if !*page.Truncated {
			return ids
		}
		marker = *page.NextMarker
	}
	t.Fatalf("the list of [%s] does not end", owners)
	return nil
}
