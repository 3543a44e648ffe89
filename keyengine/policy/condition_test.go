package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

const testedARN = "arn:aws:sns:us-east-1:111122223333:orders"

// withCondition returns a key policy and an IAM policy whose only statement tests aws:SourceArn.
func withCondition(t *testing.T, effect, operator, values string) (key, iam *policy.Document) {
	t.Helper()
	const format = `{"Version": "2012-10-17", "Statement": {%s "Effect": %q, "Action": "*", "Resource": "*",
		"Condition": {%q: {"aws:SourceArn": [%s]}}}}`
	key = must(t)(policy.Parse(fmt.Sprintf(format, `"Principal": "*",`, effect, operator, values)))
	iam = must(t)(policy.ParseIdentity(fmt.Sprintf(format, "", effect, operator, values)))
	return key, iam
}

func requestFrom(sourceARN ...string) *policy.Request {
	return &policy.Request{
		Principal: &policy.Principal{Kind: policy.User, ARN: "arn:aws:iam::111122223333:user/ann", Account: accountA},
		Action:    "kms:Decrypt",
		Resource:  policy.Resource{ARN: "arn:aws:kms:us-east-1:111122223333:key/k", Account: accountA},
		Context:   policy.Values{"aws:sourcearn": sourceARN, "aws:sourceaccount": {accountA}},
	}
}

// statementApplies reports whether the only statement of a policy decides a request.
func statementApplies(doc *policy.Document, r *policy.Request) bool {
	p := &policy.Policies{Resource: doc}
	if doc.Statements[0].Principals == nil {
		p = &policy.Policies{IdentityOnly: true, Identity: []policy.Attached{{Document: doc}}}
	}
	return policy.Evaluate(r, p).By.Statement == 1
}

func TestEmptyConditionList(t *testing.T) {
	for _, c := range []struct {
		operators           string
		ifAbsent, ifPresent bool
	}{
		{"StringLike NumericLessThan DateEquals Bool BinaryEquals IpAddress ArnEquals Null", false, false},
		{"ForAnyValue:StringEquals", false, false},
		{"ForAllValues:StringEquals ArnLikeIfExists", true, false},
		{"StringNotEquals NotIpAddress ArnNotLike ArnNotLikeIfExists ForAllValues:StringNotLike", true, true},
		{"ForAnyValue:StringNotEquals", false, true},
	} {
		for operator := range strings.FieldsSeq(c.operators) {
			key, iam := withCondition(t, "Allow", operator, "")
			for kind, doc := range map[string]*policy.Document{"key": key, "IAM": iam} {
				if got := statementApplies(doc, requestFrom()); got != c.ifAbsent {
					t.Errorf("%s policy, %s, key absent: got %t, want %t", kind, operator, got, c.ifAbsent)
				}
				if got := statementApplies(doc, requestFrom(testedARN)); got != c.ifPresent {
					t.Errorf("%s policy, %s, key present: got %t, want %t", kind, operator, got, c.ifPresent)
				}
			}

			unknown := func(string) bool { return true }
			_, missing := policy.EvaluatePartial(requestFrom(), &policy.Policies{Resource: key}, unknown)
			if got, want := missing == nil, c.ifAbsent == c.ifPresent; got != want {
				t.Errorf("%s, key unknown: the result is certain: got %t, want %t", operator, got, want)
			}
		}
	}
}

func TestARNOperatorWithOtherValue(t *testing.T) {
	const topics = `"arn:aws:sns:*:*:*"`
	for _, c := range []struct {
		operator, values, request string
		allow, deny, inKeyPolicy  bool // whether the statement applies
	}{
		{"ArnLike", `"orders"`, testedARN, false, true, false},
		{"ArnNotEquals", `"role/*"`, testedARN, false, true, true},
		{"ArnLike", `"orders",` + topics, testedARN, false, true, true},
		{"ArnLike", topics + `,"orders"`, testedARN, true, true, true},
		{"ArnNotLike", topics + `,"orders"`, testedARN, false, false, false},
		{"ArnNotLike", `"${aws:SourceAccount}"`, testedARN, false, true, true},
		{"ArnNotLike", `"${aws:PrincipalTag/unset}"`, testedARN, true, true, true},
		{"ArnNotLike", `"arn:aws:sqs:*:*:*", "arn:aws:sqs", "*:*:sqs:*:*:*"`, testedARN, true, true, true},
		{"ArnLike", `"*"`, testedARN, true, true, true},
		{"ArnLike", `"orders"`, "orders", false, false, false},
		{"ArnNotLike", topics, "orders", false, false, true},
	} {
		for effect, want := range map[string]bool{"Allow": c.allow, "Deny": c.deny} {
			name := fmt.Sprintf("%s if %s %s [%s]", effect, c.request, c.operator, c.values)
			key, iam := withCondition(t, effect, c.operator, c.values)
			if got := statementApplies(iam, requestFrom(c.request)); got != want {
				t.Errorf("IAM policy, %s: got %t, want %t", name, got, want)
			}
			if got := statementApplies(key, requestFrom(c.request)); got != c.inKeyPolicy {
				t.Errorf("key policy, %s: got %t, want %t", name, got, c.inKeyPolicy)
			}
		}
	}
}

func TestWarningsNameValueThatIsNotAnARN(t *testing.T) {
	const values = `"*", "${aws:PrincipalArn}", "arn:aws:sns:*:*:*", "orders"`
	key, allow := withCondition(t, "Allow", "ArnLike", values)
	_, deny := withCondition(t, "Deny", "ArnLike", values)
	effects := map[*policy.Document]string{key: "matches nothing", allow: "Allow fails", deny: "Deny applies"}
	for doc, effect := range effects {
		got := strings.Join(doc.Warnings(), "\n")
		for _, want := range []string{`"orders", which is not an ARN`, effect} {
			if !strings.Contains(got, want) {
				t.Errorf("got the warnings %q, want %q", got, want)
			}
		}
	}
}

func TestClassifierSeparatesARNsFromOtherValues(t *testing.T) {
	_, iam := withCondition(t, "Allow", "ArnNotLike", `"arn:aws:sqs:*:*:*"`)
	classes := policy.Classifier{}
	classes.Add(iam.Conditions()...)
	allowed, _ := classes.Class("aws:SourceArn", testedARN)
	denied, _ := classes.Class("aws:SourceArn", "orders")
	if allowed == denied {
		t.Errorf("an allowed and a denied value both have the class %q, want different ones", allowed)
	}
}
