package policy_test

import (
	"fmt"
	"slices"
	"testing"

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
	)))
	want := []string{"aws:SourceVpce", "aws:SourceVpc", "kms:ViaServce", "aws:VpcSourceIp", "aws:referer"}
	if got := doc.UnsupportedKeys(); !slices.Equal(got, want) {
		t.Errorf("the policy: got %q, want %q", got, want)
	}

	// An explanation omits statements about other actions and callers, and keys with a given value.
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
	for i := range policy.MaxNear + 1 {
		many = append(many, on("kms:*", fmt.Sprint("x:", i), "x"))
	}
	if got := must(t)(policy.Parse(document(many...))).UnsupportedKeys(); len(got) != policy.MaxNear {
		t.Errorf("got %d keys, want %d", len(got), policy.MaxNear)
	}
}
