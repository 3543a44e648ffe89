package node_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestAttackCapturedSignature replays a signed CreateKey to each node. Identical requests within
// one second must succeed, because boto3 sends such requests; later replays must be rejected.
// Replaying a read such as ListKeys is harmless.
func TestAttackCapturedSignature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		capture := func(operation string) func(name string) (int, string) {
			n, _ := c.File.Node(eastNode)
			captured := signed(t, c.Caller, n, operation, "{}")
			return func(name string) (int, string) {
				n, _ := c.File.Node(name)
				again := captured.Clone(t.Context())
				again.URL.Host, again.Body = n.KMS, must(captured.GetBody())(t)
				resp, got := send(c, again)
				return resp.StatusCode, got
			}
		}
		create := capture("CreateKey")
		for _, name := range []string{eastNode, "us-east-1/2"} {
			if status, output := create(name); status != http.StatusOK {
				t.Fatalf("identical request within one second: %d %s", status, output)
			}
		}
		time.Sleep(5 * time.Second)
		keys := func() int {
			_, output := capture("ListKeys")(eastNode)
			return strings.Count(output, "KeyArn")
		}
		before := keys()
		for name := range c.Nodes {
			if status, output := create(name); status == http.StatusOK || !strings.Contains(output, "was used before") {
				t.Errorf("%s accepted a replayed request: %d %s", name, status, output)
			}
		}
		if after := keys(); after != before {
			t.Errorf("%d keys, before %d", after, before)
		}
		if status, output := capture("CreateKey")("us-east-1/2"); status != http.StatusOK {
			t.Errorf("a new signature: %d %s", status, output)
		}
	})
}

// TestAttackExplainAnotherAccount checks that the explanation of a denial reveals neither the
// policy nor the existence of another account's key.
func TestAttackExplainAnotherAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.NewWith(t, func(config *node.Config) { config.Cluster.Explain = true }, 1, "us-east-1")
		c.Ready()
		key := create(c, kms.CreateKeyInput{Policy: new(`{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
			{"Effect":"Allow","Principal":{"AWS":"111122223333"},"Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"kms:EncryptionContext:project":"secret-name"}}}]}`)})
		n, _ := c.File.Node(eastNode)
		query := func(account, key string) string {
			r := signed(t, static(account, "test", ""), n, "Encrypt", `{"KeyId":"`+key+`","Plaintext":"eA=="}`)
			r.Header.Set("X-Meridian-Explain", "1")
			resp, _ := send(c, r)
			return resp.Header.Get("X-Meridian-Explain")
		}
		if output := query("000000000000", *key.Arn); !strings.Contains(output, `"allowed":true`) {
			t.Errorf("explanation for the key's own account is %q", output)
		}
		missing := strings.Replace(*key.Arn, *key.KeyId, "1234abcd-12ab-34cd-56ef-1234567890ab", 1)
		if remote, gone := query("111122223333", *key.Arn), query("111122223333", missing); remote != gone || strings.Contains(remote, "secret-name") {
			t.Errorf("another account got explanation %q for the key and %q for a missing key", remote, gone)
		}
	})
}

// TestAttackBypassAuditLog checks that Decrypt requests through the admin API, allowed or denied,
// are in the audit log with the key's ARN, even though the requests name no key.
func TestAttackBypassAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		key := create(c, kms.CreateKeyInput{})
		encrypted := must(c.Client(eastNode).Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyId, Plaintext: []byte("x")}))(t)
		admin := must(c.Connect(eastNode))(t)
		input := must(json.Marshal(map[string]any{"CiphertextBlob": encrypted.CiphertextBlob}))(t)
		for _, account := range []string{"000000000000", "111122223333"} { // the key's owner, and a denied account
			must(admin.Call(t.Context(), adminapi.Call{Account: account, Operation: "Decrypt", Input: input}))(t)
		}
		var got []string
		for _, record := range auditRecords(c, eastNode) {
			if e := &record.Event; e.Name == "Decrypt" && record.Concerns(*key.Arn) {
				got = append(got, e.Identity.Account+" "+e.ErrorCode+" "+e.UserAgent)
			}
		}
		if want := "000000000000  meridian-operator, 111122223333 AccessDenied meridian-operator"; strings.Join(got, ", ") != want {
			t.Errorf("recorded %q, want %q", got, want)
		}
	})
}

// TestAttackPublicSecretBesideAccessKeys checks that the public development credentials are
// rejected by default once the identity file defines access keys.
func TestAttackPublicSecretBesideAccessKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		_, err := c.Client(eastNode).ListKeys(t.Context(), nil)
		wantCode(t, "with the file's access key", err, "")
		for _, id := range []string{"test", "111122223333"} {
			_, err := clientAs(c, static(id, "test", ""), eastNode).ListKeys(t.Context(), nil)
			wantCode(t, "as "+id, err, "UnrecognizedClientException")
		}
	})
}
