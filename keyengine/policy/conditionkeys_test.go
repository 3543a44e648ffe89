package policy_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

func TestUnsupportedKeys(t *testing.T) {
	on := func(action, key, value string) map[string]any {
		return statement(map[string]any{"Action": action, "Condition": map[string]any{"StringEquals": map[string]any{key: value}}})
	}
	forCarol := on("kms:*", "aws:referer", "x")
	forCarol["Principal"] = map[string]any{"AWS": caller("A/user/carol").ARN}
	doc := must(t)(policy.Parse(document(
		on("kms:Decrypt", "aws:SourceVpce", "${aws:username}"),
		on("kms:*", "AWS:sourcevpce", "x"),
		on("kms:*", "aws:PrincipalTag/vpc", "${aws:SourceVpc, 'none'}${*}"),
		on("kms:*", "kms:ViaServce", "x"),
		on("kms:*", "kms:EncryptionContext:aws:s3:arn", "x"),
		on("kms:*", "kms:RecipientAttestation:NitroTPMPCR12", "x"),
		on("kms:Sign", "aws:VpcSourceIp", "x"),
		forCarol,
		on("kms:*", "sts:ExternalId", "${iam:ResourceTag/team}"),
		on("kms:*", "sts:RoleSessionName", "${aws:RequestTag/owner}"),
	)))
	want := []string{
		"aws:SourceVpce", "aws:SourceVpc", "kms:ViaServce", "aws:VpcSourceIp", "aws:referer",
		"sts:ExternalId", "iam:ResourceTag/team",
	}
	if got := doc.UnsupportedKeys(); !slices.Equal(got, want) {
		t.Errorf("the policy: got %q, want %q", got, want)
	}

	// An explanation omits statements about other actions and callers, keys with a given value, and those of STS.
	r := &policy.Request{
		Principal: caller("A/user/alice"),
		Action:    "kms:Decrypt",
		Resource:  policy.Resource{Account: accountA},
		Context:   policy.Values{"aws:sourcevpc": {"vpc-1"}},
	}
	want = []string{"aws:SourceVpce", "kms:ViaServce"}
	if got := policy.Explain(r, &policy.Policies{Resource: doc}).Unsupported; !slices.Equal(got, want) {
		t.Errorf("the request: got %q, want %q", got, want)
	}

	var many []any
	for i := range policy.MaxNearMisses + 1 {
		many = append(many, on("kms:*", fmt.Sprint("x:", i), "x"))
	}
	if got := must(t)(policy.Parse(document(many...))).UnsupportedKeys(); len(got) != policy.MaxNearMisses {
		t.Errorf("got %d keys, want %d", len(got), policy.MaxNearMisses)
	}
}

// TestKeyTableKnowsEveryOperation fails for a new operation until the table of condition keys has it.
func TestKeyTableKnowsEveryOperation(t *testing.T) {
	for op := range kmsapi.Operations() {
		action := strings.Replace(op.Name, "ReEncrypt", "ReEncryptTo", 1)
		keyless := slices.Contains([]string{"GenerateRandom", "ListAliases", "ListKeys", "ListRetirableGrants"}, action)
		if lacks := policy.ActionLacksKey(action, "kms:calleraccount"); lacks != keyless {
			t.Errorf("%s lacks kms:CallerAccount: %t", action, lacks)
		}
		_, hasRecipient := reflect.TypeOf(op.New()).Elem().FieldByName("Recipient")
		if lacks := policy.ActionLacksKey(action, "kms:recipientattestation:pcr0"); lacks == hasRecipient {
			t.Errorf("%s lacks the attestation keys: %t", action, lacks)
		}
	}
	if policy.SupportsKey("kms:RecipientAttestation:PCR") {
		t.Error("a register needs a number")
	}
}

func TestMissingSetOperator(t *testing.T) {
	for operator, want := range map[string]struct {
		warning string
		certain bool // the result does not depend on the key
	}{
		"StringLike":             {"StringLike aws:PrincipalOrgPaths can never match, because", true},
		"StringNotLike":          {"can never match a request that has the key", false},
		"ForAnyValue:StringLike": {},
	} {
		condition := map[string]any{operator: map[string]any{"aws:PrincipalOrgPaths": "o-1/*"}}
		doc := must(t)(policy.Parse(document(statement(map[string]any{"Action": "kms:Sign", "Principal": "*", "Condition": condition}))))
		r := &policy.Request{Principal: caller("A/user/alice"), Action: "kms:Sign", Resource: policy.Resource{Account: accountA}}
		p := &policy.Policies{Resource: doc}
		for _, got := range [][]string{doc.Warnings(), policy.Explain(r, p).Warnings} {
			if !strings.Contains(fmt.Sprint(got), want.warning) || (got == nil) != (want.warning == "") {
				t.Errorf("%s: got %q, want %q", operator, got, want.warning)
			}
		}
		if _, missing := policy.EvaluatePartial(r, p, func(string) bool { return true }); (missing == nil) != want.certain {
			t.Errorf("%s: the result depends on %q", operator, missing)
		}
		r.Action = "kms:Verify"
		if got := policy.Explain(r, p).Warnings; got != nil {
			t.Errorf("%s: another action has the warnings %q", operator, got)
		}
	}
}
