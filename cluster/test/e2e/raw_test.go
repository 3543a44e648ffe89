package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// rawRequest is a KMS request built without the SDK. Zero signing fields get valid defaults.
type rawRequest struct {
	address    string // server host:port
	target     string // X-Amz-Target header, such as TrentService.CreateKey
	body       string
	region     string // SigV4 Region; default us-east-1
	service    string // SigV4 service; default kms
	secret     string
	at         time.Time // signing time; default now
	invocation string
	unsigned   bool
	change     func(*http.Request) // modifies the request after signing
}

// rawResponse is a decoded KMS response.
type rawResponse struct {
	status    int
	code      string // API error code
	message   string
	requestID string
	body      map[string]any
}

func (r rawRequest) send(t *testing.T) rawResponse {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+r.address+"/", strings.NewReader(r.body))
	ok(t, err)
	req.Header.Set("Content-Type", "application/x-amz-json-1.1")
	req.Header.Set("X-Amz-Target", r.target)
	if r.invocation != "" {
		req.Header.Set("Amz-Sdk-Invocation-Id", r.invocation)
	}
	if !r.unsigned {
		r.sign(t, req)
	}
	if r.change != nil {
		r.change(req)
	}
	resp, err := http.DefaultClient.Do(req)
	ok(t, err)
	defer resp.Body.Close()
	return read(t, resp)
}

func (r rawRequest) sign(t *testing.T, req *http.Request) {
	t.Helper()
	or := func(s, otherwise string) string {
		if s == "" {
			return otherwise
		}
		return s
	}
	at := r.at
	if at.IsZero() {
		at = time.Now()
	}
	hash := sha256.Sum256([]byte(r.body))
	who := aws.Credentials{AccessKeyID: "test", SecretAccessKey: or(r.secret, "test")}
	ok(t, v4.NewSigner().SignHTTP(t.Context(), who, req, hex.EncodeToString(hash[:]), or(r.service, "kms"), or(r.region, east), at))
}

func read(t *testing.T, resp *http.Response) rawResponse {
	t.Helper()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	ok(t, err)
	a := rawResponse{status: resp.StatusCode, requestID: resp.Header.Get("x-amzn-RequestId")}
	if len(bytes.TrimSpace(text)) == 0 {
		return a
	}
	if err := json.Unmarshal(text, &a.body); err != nil {
		t.Errorf("status %d and a body that is not JSON: %q", a.status, text)
	}
	a.code, _ = a.body["__type"].(string)
	a.message, _ = a.body["message"].(string)
	return a
}
