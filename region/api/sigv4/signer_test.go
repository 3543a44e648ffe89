package sigv4

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// TestSigner checks that Signer matches the AWS SDK and is accepted by Verifier.
func TestSigner(t *testing.T) {
	const body = `{"a":1}`
	request := func() *http.Request {
		r, err := http.NewRequest(http.MethodPost, "https://xks.example.com/a-b/kms/xks/v1/keys/k_1.x/encrypt", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Amz-Target", "Service.Operation")
		return r
	}
	ours, theirs := request(), request()
	s := &Signer{AccessKeyID: exampleID, Secret: exampleSecret, Region: "us-east-1", Service: "kms-xks-proxy"}
	s.Sign(ours, []byte(body), exampleTime)
	err := v4.NewSigner().SignHTTP(t.Context(), aws.Credentials{AccessKeyID: exampleID, SecretAccessKey: exampleSecret}, theirs,
		hexOf(sha256.Sum256([]byte(body))), "kms-xks-proxy", "us-east-1", exampleTime)
	if got, want := ours.Header.Get("Authorization"), theirs.Header.Get("Authorization"); err != nil || got != want {
		t.Errorf("got  %s\nwant %s, %v", got, want, err)
	}
	v := verifier("kms-xks-proxy", exampleTime.Add(4*time.Minute))
	if _, apiErr := v.Verify(ours, []byte(body)); apiErr != nil {
		t.Error(apiErr)
	}
	if _, apiErr := v.Verify(ours, []byte(strings.ToUpper(body))); apiErr == nil {
		t.Error("modified body was accepted")
	}
}
