package node_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node"
)

// TestExplainAnyPrincipal checks that explain accepts any principal that a key policy can name,
// including principals absent from the identity file.
func TestExplainAnyPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		text := strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [
			{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::444455556666:root"},"Action":"kms:Decrypt","Resource":"*"},
			{"Effect":"Allow","Principal":{"Service":"sns.amazonaws.com"},"Action":"kms:Decrypt","Resource":"*","Condition":{"StringEquals":{"aws:SourceAccount":"111122223333"}}},
			{"Effect":"Allow","Principal":{"Service":"logs.amazonaws.com"},"Action":"kms:Decrypt","Resource":"*","Condition":{"ArnLike":{"kms:EncryptionContext:aws:logs:arn":"arn:aws:logs:*:111122223333:*"}}},`, 1)
		key := create(c, kms.CreateKeyInput{Policy: &text}).KeyId
		group := "arn:aws:logs:us-east-1:111122223333:log-group:orders"
		for _, q := range []struct {
			principal string
			context   map[string]string
			reason    string
			note      string // expected substring of the note
		}{
			{aliceARN, nil, "no-identity", ""},
			{"arn:aws:iam::111122223333:role/envoy", nil, "identity", ""},
			{"arn:aws:iam::111122223333:role/deleted", nil, "no-principal", "it was deleted, or never made"},
			{"AROAEXAMPLEOFADELETED", nil, "no-principal", "it was deleted, or never made"},
			{"arn:aws:iam::444455556666:role/app", nil, "no-identity", "no identity file has its account 444455556666"},
			{"sns.amazonaws.com", nil, "key-policy", ""},
			{"sns.amazonaws.com", map[string]string{"aws:SourceArn": "arn:aws:sns:us-east-1:444455556666:orders"}, "no-key-policy", ""},
			{"logs.amazonaws.com", map[string]string{"aws:SourceArn": group}, "key-policy", ""},
			{"logs.amazonaws.com", map[string]string{"aws:logs:arn": group}, "key-policy", ""},
			{"logs.amazonaws.com", nil, "no-key-policy", ""},
			{"events.amazonaws.com", nil, "no-key-policy", ""},
		} {
			name := *key
			if strings.Contains(q.principal, "444455556666") { // cross-account access requires the key ARN
				name = "arn:aws:kms:us-east-1:111122223333:key/" + name
			}
			got, err := must(c.Connect(eastNode))(t).Explain(t.Context(), adminapi.Question{Principal: q.principal, Action: "kms:Decrypt", Key: name, Context: q.context})
			if err != nil {
				t.Fatalf("%s %v: Explain: %v", q.principal, q.context, err)
			}
			if got.Reason != q.reason {
				t.Errorf("%s %v: Reason = %q, want %q", q.principal, q.context, got.Reason, q.reason)
			}
			if !strings.Contains(got.Note, q.note) {
				t.Errorf("%s %v: note %q lacks %q", q.principal, q.context, got.Note, q.note)
			}
			if q.note == "" && got.Note != "" {
				t.Errorf("%s %v: note = %q, want none", q.principal, q.context, got.Note)
			}
		}
	})
}

// TestExplainCandidatePolicy checks that explain locates errors in a key policy that is not stored
// yet, and evaluates requests against it.
func TestExplainCandidatePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		key := *create(c, kms.CreateKeyInput{}).KeyId
		statement := func(principal string) string {
			return strings.Replace(accountPolicy, `"Statement" : [`, "\"Statement\" : [\n{\"Effect\":\"Allow\","+principal+"\"Action\":\"kms:Encrypt\",\"Resource\":\"*\"},", 1)
		}
		const invalid = "MalformedPolicyDocumentException: Policy contains a statement with one or more invalid principals."
		for _, p := range []struct{ policy, principal, reason, message, wrong string }{
			{policy: accountPolicy, reason: "valid-policy"},
			{policy: statement(`"Principal":{"AWS":"` + aliceARN + `"},`), principal: aliceARN, reason: "key-policy"},
			{policy: accountPolicy, principal: aliceARN, reason: "no-identity", message: "no identity-based policy"},
			{policy: statement(`"Principal":{"AWS":"arn:aws:iam::111122223333:role/deploy"},`), reason: "invalid-policy", message: invalid, wrong: "line 5: arn:aws:iam::111122223333:role/deploy: "},
			{policy: statement(`"Principal":{"AWS":"AROAEXAMPLEOFADELETED"},`), reason: "invalid-policy", message: invalid, wrong: `line 5: statement 1: Invalid principal in policy: "AWS":"AROAEXAMPLEOFADELETED"`},
			{policy: statement(""), reason: "invalid-policy", message: "Policy contains a statement with no principal.", wrong: "line 5: statement 1"},
			{
				policy: statement(`"Principal":"*","Condition":{"ForAllValues:StringEquals":{"aws:RequestTag/a":"b"}},`),
				reason: "invalid-policy", message: "OverlyPermissiveCondition", wrong: "line 5: statement 1",
			},
			{policy: "no policy", reason: "invalid-policy", message: "MalformedPolicyDocumentException", wrong: "line 1"},
		} {
			q := adminapi.Question{Policy: p.policy, Principal: p.principal}
			if p.principal != "" {
				q.Action, q.Key = "kms:Encrypt", key
			}
			got, err := must(c.Connect(eastNode))(t).Explain(t.Context(), q)
			if err != nil {
				t.Fatalf("policy %s: Explain: %v", p.policy, err)
			}
			if got.Reason != p.reason {
				t.Errorf("policy %s: Reason = %q, want %q", p.policy, got.Reason, p.reason)
			}
			if !strings.Contains(got.Message, p.message) {
				t.Errorf("policy %s: message %q lacks %q", p.policy, got.Message, p.message)
			}
			if !strings.Contains(strings.Join(got.Problems, "\n"), p.wrong) {
				t.Errorf("policy %s: warnings %q lack %q", p.policy, got.Problems, p.wrong)
			}
		}
	})
}

func TestExplainConditionKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		text := strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [
			{"Effect":"Allow","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"aws:SourceVpce":"vpce-1"}}},
			{"Effect":"Allow","Principal":"*","Action":"kms:Decrypt","Resource":"*","Condition":{"StringEquals":{"aws:CalledViaLast":"s3.amazonaws.com"}}},`, 1)
		key := *create(c, kms.CreateKeyInput{Policy: &text}).KeyId
		const note = "unsupported condition keys, which Meridian treats as absent: aws:SourceVpce"
		asAlice := func(action string, context map[string]string) adminapi.Question {
			return adminapi.Question{Principal: aliceARN, Action: action, Key: key, Context: context}
		}
		for _, want := range []struct {
			question adminapi.Question
			allowed  bool
			note     string
		}{
			{adminapi.Question{Policy: text}, true, note},
			{asAlice("kms:Encrypt", nil), false, note},
			{asAlice("kms:Encrypt", map[string]string{"aws:SourceVpce": "vpce-1"}), true, ""},
			{asAlice("kms:Decrypt", nil), false, ""},
			{asAlice("kms:Decrypt", map[string]string{"kms:ViaService": "s3.us-east-1.amazonaws.com"}), true, ""},
		} {
			got := must(must(c.Connect(eastNode))(t).Explain(t.Context(), want.question))(t)
			if got.Allowed != want.allowed || got.Note != want.note {
				t.Errorf("got %+v, want %+v", got.Explanation, want)
			}
		}
	})
}
