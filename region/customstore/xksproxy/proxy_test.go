package xksproxy_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
)

// caller is a raw XKS client that can send invalid requests.
type caller struct {
	t      *testing.T
	dir    string
	base   string // https://127.0.0.1:port
	path   string
	signer *sigv4.Signer
	http   *http.Client
}

func start(t *testing.T) *caller {
	t.Helper()
	dir := t.TempDir()
	var log bytes.Buffer
	p, err := xksproxy.Open(dir, "xks.example.com", slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := xksproxy.Change(dir, func(s *xksproxy.Settings) error {
		s.Path = "/example/uri/path/prefix/kms/xks/v1"
		for id, usage := range map[string][]string{"encrypt-only": {xks.UsageEncrypt}, "decrypt-only": {xks.UsageDecrypt}, "impotent": {"SIGN"}, "disabled": nil} {
			k := xksproxy.NewKey(id)
			k.Disabled = usage == nil
			if usage != nil {
				k.Usage = usage
			}
			s.Keys = append(s.Keys, k)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- p.Serve(ctx, l) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
		for _, secret := range []string{plaintext, "Hello"} {
			if strings.Contains(log.String(), secret) {
				t.Errorf("a plaintext is in the log: %s", log.String())
			}
		}
		if !strings.Contains(log.String(), "kmsRequestId=4112f4d6") {
			t.Errorf("the request's id is not in the log: %s", log.String())
		}
	})
	access := p.Settings().Credentials[0]
	return &caller{
		t: t, dir: dir, base: "https://" + l.Addr().String(), path: p.Settings().Path,
		signer: &sigv4.Signer{AccessKeyID: access.AccessKeyID, Secret: access.Secret, Region: "us-east-1", Service: xks.Service},
		http:   &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}, // TestCurl verifies the certificate
	}
}

const (
	plaintext = "SGVsbG8gV29ybGQh"
	about     = `"requestMetadata":{"awsPrincipalArn":"arn:aws:iam::123456789012:user/Alice","kmsKeyArn":"arn:aws:kms:us-east-2:123456789012:/key/1234abcd-12ab-34cd-56ef-1234567890ab","kmsOperation":"SomethingNew","kmsRequestId":"4112f4d6","kmsViaService":"ebs"}`
	algorithm = `,"encryptionAlgorithm":"AES_GCM"`
	message   = `,"plaintext":"` + plaintext + `"`
	aad       = `,"additionalAuthenticatedData":"cHJvamVjdD1uaWxlLGRlcGFydG1lbnQ9bWFya2V0aW5n"`
	otherAAD  = `,"additionalAuthenticatedData":"cHJvamVjdD1ibHVlLGRlcGFydG1lbnQ9ZmluYW5jZQ=="`
	cdiv      = `,"ciphertextDataIntegrityValueAlgorithm":"SHA_256"`
)

// post sends a signed request and returns the HTTP status and decoded response.
func (c *caller) post(path, body string, change ...func(*http.Request)) (int, map[string]any) {
	c.t.Helper()
	r, err := http.NewRequest(http.MethodPost, c.base+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	c.signer.Sign(r, []byte(body), time.Now())
	for _, f := range change {
		f(r)
	}
	resp, err := c.http.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	var members map[string]any
	if err := json.Unmarshal(text, &members); err != nil && resp.StatusCode != http.StatusMethodNotAllowed {
		c.t.Fatalf("%s answered %q", path, text)
	}
	return resp.StatusCode, members
}

// want checks a response against an expected error name or, for a success, an expected field name.
func (c *caller) want(what string, status int, resp map[string]any, want string) {
	c.t.Helper()
	name := xks.ErrorName(want)
	if name.Status() == 0 {
		if _, ok := resp[want]; !ok || status != http.StatusOK {
			c.t.Errorf("%s: got %d %v, want %s", what, status, resp, want)
		}
		return
	}
	if resp["errorName"] != want || status != name.Status() {
		c.t.Errorf("%s: got %d %v, want %d %s", what, status, resp, name.Status(), want)
	}
}

// TestSpecification covers the requirements of AWS's XKS specification and the cases of AWS's proxy
// test client.
func TestSpecification(t *testing.T) {
	c := start(t)
	key := func(id, operation string) string { return c.path + "/keys/" + id + "/" + operation }
	for _, tt := range []struct{ help, path, body, want string }{
		{"health", c.path + "/health", `{` + about + `}`, "ekmFleetDetails"},
		{"health without metadata", c.path + "/health", `{}`, "ValidationException"},
		{"health with empty metadata", c.path + "/health", `{"requestMetadata":{}}`, "ValidationException"},
		{"health elsewhere", "/elsewhere" + c.path + "/health", `{` + about + `}`, "InvalidUriPathException"},

		{"metadata", key("key-1", "metadata"), `{` + about + `}`, "keyStatus"},
		{"metadata of a disabled key", key("disabled", "metadata"), `{` + about + `}`, "keyStatus"},
		{"metadata without metadata", key("key-1", "metadata"), `{}`, "ValidationException"},
		{"metadata of no key", key("nothing", "metadata"), `{` + about + `}`, "KeyNotFoundException"},

		{"encrypt", key("key-1", "encrypt"), `{` + about + algorithm + message + `}`, "ciphertext"},
		{"encrypt with an integrity value", key("key-1", "encrypt"), `{` + about + algorithm + message + aad + cdiv + `}`, "ciphertextDataIntegrityValue"},
		{"encrypt with no key", key("nothing", "encrypt"), `{` + about + algorithm + message + `}`, "KeyNotFoundException"},
		{"encrypt nothing", key("key-1", "encrypt"), `{` + about + algorithm + `}`, "ValidationException"},
		{"encrypt no base64", key("key-1", "encrypt"), `{` + about + algorithm + `,"plaintext":"?"}`, "ValidationException"},
		{"encrypt otherwise", key("key-1", "encrypt"), `{` + about + message + `,"encryptionAlgorithm":"AES_CBC"}`, "ValidationException"},
		{"another integrity value", key("key-1", "encrypt"), `{` + about + algorithm + message + `,"ciphertextDataIntegrityValueAlgorithm":"MD5"}`, "ValidationException"},
		{"no JSON", key("key-1", "encrypt"), `plaintext=x`, "ValidationException"},
		{"too long", key("key-1", "encrypt"), `{` + strings.Repeat(" ", xks.MaxBody), "UnsupportedOperationException"},
		{"encrypt elsewhere", strings.TrimSuffix(c.path, "v1") + "v2/keys/key-1/encrypt", `{` + about + algorithm + message + `}`, "InvalidUriPathException"},
		{"no operation", key("key-1", "wrap"), `{` + about + `}`, "InvalidUriPathException"},

		{"encrypt-only encrypts", key("encrypt-only", "encrypt"), `{` + about + algorithm + message + `}`, "ciphertext"},
		{"encrypt-only cannot promise", key("encrypt-only", "encrypt"), `{` + about + algorithm + message + cdiv + `}`, "InvalidKeyUsageException"},
		{"decrypt-only does not encrypt", key("decrypt-only", "encrypt"), `{` + about + algorithm + message + `}`, "InvalidKeyUsageException"},
		{"impotent does not encrypt", key("impotent", "encrypt"), `{` + about + algorithm + message + aad + `}`, "InvalidKeyUsageException"},
		{"disabled does not encrypt", key("disabled", "encrypt"), `{` + about + algorithm + message + `}`, "InvalidStateException"},
	} {
		status, resp := c.post(tt.path, tt.body)
		c.want(tt.help, status, resp, tt.want)
	}

	// Invalid signatures must be rejected.
	for what, change := range map[string]func(*http.Request){
		"another access key": func(r *http.Request) {
			r.Header.Set("Authorization", strings.Replace(r.Header.Get("Authorization"), "Credential=", "Credential=Invalid", 1))
		},
		"another signature": func(r *http.Request) { r.Header.Set("Authorization", r.Header.Get("Authorization")[:100]+"0") },
		"no signature":      func(r *http.Request) { r.Header.Del("Authorization") },
		"an old signature": func(r *http.Request) {
			c.signer.Sign(r, []byte(`{`+about+`}`), time.Now().Add(-6*time.Minute))
		},
		"another service": func(r *http.Request) {
			s := sigv4.Signer{AccessKeyID: c.signer.AccessKeyID, Secret: c.signer.Secret, Region: "us-east-1", Service: "kms"}
			s.Sign(r, []byte(`{`+about+`}`), time.Now())
		},
	} {
		status, resp := c.post(c.path+"/health", `{`+about+`}`, change)
		c.want(what, status, resp, "AuthenticationFailedException")
	}
	for _, path := range []string{c.path + "/health", key("key-1", "metadata"), key("key-1", "encrypt"), key("key-1", "decrypt")} {
		if status, _ := c.post(path, "", func(r *http.Request) { r.Method = http.MethodGet }); status != http.StatusMethodNotAllowed {
			t.Errorf("GET %s: status %d", path, status)
		}
	}

	// Decryption must succeed only with the same key and AAD.
	decrypt := func(with, key2, then, want string) {
		t.Helper()
		_, sealed := c.post(key("key-1", "encrypt"), `{`+about+algorithm+message+with+`}`)
		var parts strings.Builder
		for _, name := range []string{"ciphertext", "initializationVector", "authenticationTag", "ciphertextMetadata"} {
			fmt.Fprintf(&parts, `,%q:%q`, name, sealed[name])
		}
		status, resp := c.post(key(key2, "decrypt"), `{`+about+algorithm+parts.String()+then+`}`)
		c.want(fmt.Sprintf("encrypt with %q, decrypt with %q and %s", with, then, key2), status, resp, want)
		if want == "plaintext" && resp["plaintext"] != plaintext {
			t.Errorf("decrypted to %v", resp["plaintext"])
		}
	}
	decrypt("", "key-1", "", "plaintext")
	decrypt(aad, "key-1", aad, "plaintext")
	decrypt(aad+cdiv, "key-1", aad, "plaintext")
	decrypt(aad, "key-1", "", "InvalidCiphertextException")
	decrypt(aad, "key-1", otherAAD, "InvalidCiphertextException")
	decrypt(aad, "key-2", aad, "InvalidCiphertextException")
	decrypt(aad, "encrypt-only", aad, "InvalidKeyUsageException")
	decrypt(aad, "disabled", aad, "InvalidStateException")
}

// TestCurl calls the proxy with curl, an independent client that trusts only authority.pem.
func TestCurl(t *testing.T) {
	curl := sizetest.Needs(t, "curl")
	c := start(t)
	call := func(more ...string) string {
		out, err := exec.Command(curl, append([]string{
			"--disable", "--noproxy", "*", // ignore the user's .curlrc and proxy
			"--silent", "--show-error", "--aws-sigv4", "aws:amz:us-east-1:kms-xks-proxy", "--user", c.signer.AccessKeyID + ":" + c.signer.Secret,
			"-H", "Content-Type: application/json", "--data-binary", `{` + about + `}`, c.base + c.path + "/health",
		}, more...)...).CombinedOutput()
		if err != nil {
			return err.Error() + " " + string(out)
		}
		return string(out)
	}
	authority := filepath.Join(c.dir, "authority.pem")
	if got := call("--cacert", authority); !strings.Contains(got, `"healthStatus":"ACTIVE"`) {
		t.Errorf("curl got %s", got)
	}
	if got := call("--cacert", authority, "--tlsv1.2", "--tls-max", "1.2", "--ciphers", "ECDHE-ECDSA-AES256-GCM-SHA384"); !strings.Contains(got, `"ACTIVE"`) {
		t.Errorf("curl with TLS 1.2 got %s", got)
	}
	if got := call(); !strings.Contains(got, "certificate") {
		t.Errorf("curl without the authority got %s", got)
	}
}

func TestInvalidSettingsAreRejected(t *testing.T) {
	dir := t.TempDir()
	if _, err := xksproxy.Open(dir, "xks.example.com", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*xksproxy.Settings){
		`unknown fault "tired"`:               func(s *xksproxy.Settings) { s.Fault = "tired" },
		"ends in /kms/xks/v1":                 func(s *xksproxy.Settings) { s.Path = "/" },
		"key 2 has a missing or duplicate ID": func(s *xksproxy.Settings) { s.Keys[1].ID = s.Keys[0].ID },
		"key-1 does not have 1 to ":           func(s *xksproxy.Settings) { s.Keys[0].Materials[0] = nil },
		"negative":                            func(s *xksproxy.Settings) { s.DelayMillis = -1 },
	} {
		err := xksproxy.Change(dir, func(s *xksproxy.Settings) error { change(s); return nil })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
