package gotest

import (
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// The statements of the Java example that send a request or define a client.
var (
	javaWait   = regexp.MustCompile(`Wait\.forHttp\("(.+?)"\)`)
	javaPost   = regexp.MustCompile(`post\("(.+?)", (".*")\);`)
	javaClient = regexp.MustCompile(`KmsClient (\w+) = client\("(.+?)"\)`)
	javaCall   = regexp.MustCompile(`(?:assertThrows\((\w+)\.class.*?)?(\w+)\.(\w+)\(r -> (.*)`)
)

// TestJavaExample replays the requests of the Java example, which is not compiled here, in the order
// of its source.
func TestJavaExample(t *testing.T) {
	source, err := os.ReadFile("../java/src/test/java/OrdersTest.java")
	kmstest.OK(t, err)
	meridian := kmstest.Start(t, kmstest.Private())
	replay := javaReplay{t: t, url: meridian.URL}
	clients := map[string]*kms.Client{}
	for line := range strings.Lines(string(source)) {
		if m := javaWait.FindStringSubmatch(line); m != nil {
			replay.send(http.MethodGet, m[1], "")
		}
		if m := javaPost.FindStringSubmatch(line); m != nil {
			body, err := strconv.Unquote(m[2])
			kmstest.OK(t, err)
			replay.send(http.MethodPost, m[1], body)
		}
		if m := javaClient.FindStringSubmatch(line); m != nil {
			clients[m[1]] = meridian.Client(m[2], noRetries)
		}
		if m := javaCall.FindStringSubmatch(line); m != nil {
			err := replay.call(clients[m[2]], m[3], m[4])
			if m[1] == "" {
				kmstest.OK(t, err)
			} else if !strings.EqualFold(kmstest.Code(err), m[1]) { // Java spells KMS as Kms
				t.Fatalf("%s: got error %v, want %s", m[3], err, m[1])
			}
		}
	}
	if replay.requests != 9 {
		t.Errorf("replayed %d requests, want 9", replay.requests)
	}
}

// javaReplay holds the variables of the Java example.
type javaReplay struct {
	t        *testing.T
	url      string
	key      *string
	blob     []byte
	requests int
}

func (r *javaReplay) send(method, path, body string) {
	r.requests++
	req, err := http.NewRequestWithContext(r.t.Context(), method, r.url+path, strings.NewReader(body))
	kmstest.OK(r.t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	kmstest.OK(r.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	kmstest.OK(r.t, err)
	if resp.StatusCode >= 300 {
		r.t.Fatalf("%s %s: %s: %s", method, path, resp.Status, text)
	}
}

// call sends the request of a KmsClient method. builder is the Java code that sets its fields.
func (r *javaReplay) call(client *kms.Client, method, builder string) error {
	const order = "a book"
	r.requests++
	ctx := r.t.Context()
	switch method {
	case "createKey":
		multiRegion := strings.Contains(builder, ".multiRegion(true)")
		out, err := client.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: &multiRegion})
		if err == nil {
			r.key = out.KeyMetadata.KeyId
		}
		return err
	case "replicateKey":
		_, region, _ := strings.Cut(builder, `.replicaRegion("`)
		region, _, _ = strings.Cut(region, `"`)
		_, err := client.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: r.key, ReplicaRegion: aws.String(region)})
		return err
	case "encrypt":
		out, err := client.Encrypt(ctx, &kms.EncryptInput{KeyId: r.key, Plaintext: []byte(order)})
		if err == nil {
			r.blob = out.CiphertextBlob
		}
		return err
	case "decrypt":
		out, err := client.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: r.blob})
		if err == nil && string(out.Plaintext) != order {
			r.t.Errorf("decrypted %q, want %q", out.Plaintext, order)
		}
		return err
	}
	r.t.Fatalf("the Java example calls %s, which this test cannot replay", method)
	return nil
}
