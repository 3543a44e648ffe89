package cli

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestExplainRejectsMalformedContext(t *testing.T) {
	for _, pair := range []string{"app", "=orders"} {
		_, err := new(app).explainQuery(t.Context(), &explainFlags{context: []string{pair}})
		if !errors.Is(err, operate.ErrUsage) {
			t.Errorf("--context %s: got %v, want a usage error", pair, err)
		}
	}
}

func TestExplainRejectsEmptyPolicy(t *testing.T) {
	r := runWithEnv(nil, "explain", "--policy", os.DevNull, "--principal", "p", "--action", "kms:Encrypt", "--data", t.TempDir())
	r.want(t, 1, os.DevNull+" is empty")
}

// TestExplainServedRequests runs each command with --data and with --endpoint.
func TestExplainServedRequests(t *testing.T) {
	f := newKeyFixture(t)
	run := func(command string, code int, want string) {
		t.Helper()
		for _, target := range [][]string{{"--data", f.data}, {"--endpoint", f.url}} {
			runWithEnv(nil, append(strings.Fields(command), target...)...).want(t, code, want)
		}
	}
	fail := func(operation string, input map[string]any) {
		t.Helper()
		kms := endpoint.Endpoint{URL: f.url}
		if resp, err := kms.Call(t.Context(), "us-east-1", operation, input); err != nil || resp.Code == "" {
			t.Fatalf("%s = %v, %v; want an API error", operation, resp, err)
		}
	}
	run("explain", 2, "found no request that failed")

	encrypted := f.call(t, "Encrypt", map[string]any{"KeyId": f.key, "Plaintext": "eA=="})
	f.call(t, "PutKeyPolicy", map[string]any{"KeyId": f.key, "Policy": `{"Statement": [
		{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"},
		{"Effect": "Deny", "Principal": "*", "Action": "kms:Decrypt", "Resource": "*",
		 "Condition": {"Null": {"kms:EncryptionContext:app": "true"}}}]}`})
	fail("Decrypt", map[string]any{"CiphertextBlob": endpoint.Text(encrypted, "CiphertextBlob")})
	run("rule add outage --operation ListKeys", 0, "")
	fail("ListKeys", map[string]any{})

	run("calls --operation Decrypt", 0, f.key+"\nnext: ")
	run("calls", 0, " explain 7\n")
	run("explain", 1, " rule remove r1`.\n")
	run("explain 6", 1, "line 3\n       condition Null kms:EncryptionContext:app \"true\": it is absent\n")
	run("explain 6 -o json", 1, `"reason": "explicit-deny"`)
	run("explain 4", 0, "allowed")
	run("explain 7", 1, "fault: outage, injected by rule r1")
	run("explain 8", 2, "found no request 8")
	run("explain --region eu-west-1", 2, "found no request that failed")
	run("explain 6 --action kms:Encrypt", 2, "give a REQUEST")
}
