package gateway

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestRouteByService(t *testing.T) {
	const forwarded = "forwarded"
	for _, tt := range []struct{ name, service, path, alone, forwarding string }{
		{"IAM", "iam", "/", "--forward-to", forwarded},
		{"a bucket named like a route", "s3", "/metrics", "--forward-to", forwarded},
		{"an unclean S3 key", "s3", "/b/a//../c", "--forward-to", forwarded},
		{"a public object", "", "/b/key", "MissingAuthenticationToken", forwarded},
		{"LocalStack's faults", "", "/_localstack/chaos/faults", "fault rules", "fault rules"},
		{"LocalStack's latency", "", "/_localstack/chaos/effects", "fault rules", "fault rules"},
		{"health", "", "/_meridian/health", `"ok"`, `"ok"`},
		{"KMS in a missing Region", "kms", "/", `"__type":"InvalidSignatureException"`, `"__type":"InvalidSignatureException"`},
		{"STS in a missing Region", "sts", "/", "<Code>SignatureDoesNotMatch</Code>", "<Code>SignatureDoesNotMatch</Code>"},
	} {
		for i, want := range []string{tt.alone, tt.forwarding} {
			c := Config{File: &layout.Cluster{Regions: []layout.Region{{Name: "us-east-1"}}}, Log: slog.New(slog.DiscardHandler)}
			if i == 1 {
				c.OtherServices = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(forwarded)) })
			}
			r, w := httptest.NewRequest(http.MethodGet, tt.path, nil), httptest.NewRecorder()
			if tt.service != "" {
				r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=test/20260101/ca-west-1/"+tt.service+"/aws4_request, SignedHeaders=host, Signature=0")
			}
			if New(c).Handler("").ServeHTTP(w, r); !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s, forwarding %t: got %d %.200s, want %s", tt.name, i == 1, w.Code, w.Body, want)
			}
		}
	}
}

func TestVirtualHostedRoot(t *testing.T) {
	for target, want := range map[string]bool{
		"http://orders.s3.localhost.localstack.cloud:4566/": true,
		"http://orders.localhost:4566/metrics":              true,
		"http://orders.localhost:4566/_meridian/health":     false,
		"http://orders.localhost:4566/?Action=AssumeRole":   false,
		"http://kms.localhost:4566/metrics":                 false,
		"http://kms.example.com/metrics":                    false,
		"http://localhost:4566/":                            false,
	} {
		if got := !isOwnRoute(http.NewServeMux(), httptest.NewRequest(http.MethodGet, target, nil)); got != want {
			t.Errorf("%s: forwarded %t, want %t", target, got, want)
		}
	}
}

func TestGatewayErrorForSTSClientThatWantsJSON(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, "/?Action=GetCallerIdentity", nil)
	r.Header.Set("Accept", "application/json")
	w := httptest.NewRecorder()
	response{Status: http.StatusServiceUnavailable, Body: []byte(`{"__type":"Unavailable"}`)}.writeFor(w, r)
	if want := `{"Error":{"Type":"Receiver","Code":"Unavailable"`; !strings.HasPrefix(w.Body.String(), want) {
		t.Errorf("got %s, want %s", w.Body, want)
	}
}
