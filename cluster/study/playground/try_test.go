package playground

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// try sends a KMS request through the console's "try" endpoint.
func (v visitor) try(call page.Try) (t page.Exchange) {
	v.Helper()
	body, err := json.Marshal(call)
	if err != nil {
		v.Fatal(err)
	}
	v.request("try", string(body), &t)
	return t
}

// TestTry encrypts in one Region and decrypts in another. It also checks that another account is
// denied with AWS's uninformative error, while the console can explain the denial.
func TestTry(t *testing.T) {
	visit(t, func(v visitor) {
		s := v.waitFor("the replica is enabled", func(s *liveState) bool {
			m := s.Keys.Value.Rows[0].Members[1]
			return m != nil && m.State == "Enabled"
		})
		key := s.Keys.Value.Rows[0].Key
		encrypted := v.try(page.Try{Region: "us-east-1", Call: "Encrypt", Input: fmt.Appendf(nil, `{"KeyId":%q,"Plaintext":"aGVsbG8="}`, key)})
		var output struct{ CiphertextBlob json.RawMessage }
		if err := json.Unmarshal(encrypted.Output, &output); err != nil {
			t.Fatal(err, encrypted.Response)
		}
		decrypt := page.Try{Region: "eu-west-1", Call: "Decrypt", Input: fmt.Appendf(nil, `{"CiphertextBlob":%s}`, output.CiphertextBlob)}
		decrypted := v.try(decrypt)
		if !strings.Contains(decrypted.Response, `"Plaintext":"aGVsbG8="`) || !strings.Contains(decrypted.Request, "Authorization: AWS4-HMAC-SHA256 Credential=test/") {
			t.Errorf("request:\n%s\n\nresponse:\n%s", decrypted.Request, decrypted.Response)
		}

		decrypt.AccessKey, decrypt.Secret = "111122223333", "guessed"
		if got := v.try(decrypt); !strings.Contains(got.Response, "InvalidSignatureException") {
			t.Errorf("with a wrong secret: %s", got.Response)
		}
		decrypt.Secret = "test"
		denied := v.try(decrypt)
		var records []json.RawMessage
		if v.request("calls?failed=1&key="+key, "", &records); len(records) != 1 {
			t.Fatalf("failed requests = %s, want exactly one", records)
		}
		r, err := audit.Parse(string(records[0]))
		if err != nil {
			t.Fatalf("parse the audit record %s: %v", records[0], err)
		}
		if r.Event.RequestID != denied.RequestID {
			t.Errorf("audited request ID = %q, want %q", r.Event.RequestID, denied.RequestID)
		}
		if want := "the resource does not exist in this Region"; !strings.Contains(r.Event.ErrorText, want) {
			t.Errorf("audited error %q lacks %q", r.Event.ErrorText, want)
		}
		query := fmt.Sprintf(`"region":"eu-west-1","principal":%q,"action":"kms:Decrypt","key":%q`, r.Event.Identity.ARN, r.Event.Resources[0].ARN)
		var why adminapi.ExplainResponse
		if v.request("why", "{"+query+"}", &why); why.Allowed || len(why.NearMisses) != 1 || !strings.Contains(why.Message, "no resource-based policies allow access") {
			t.Errorf("why: %+v", why)
		}
		past := strings.Replace(query, "111122223333", "000000000000", 1) + `,"seq":1`
		if status, response := v.Serve(v.Context(), "why", []byte("{"+past+"}")); !strings.Contains(string(response), "does not exist") {
			t.Errorf("explanation before the replica existed: %d %s", status, response)
		}
	})
}
