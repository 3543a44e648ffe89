package cli

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
)

// TestOnlyAWSGetsCredentials checks that an emulator receives at most an account ID, never the
// user's secret key.
func TestOnlyAWSGetsCredentials(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "real secret")
	for _, test := range []struct{ url, key, gets, secret string }{
		{"http://127.0.0.1:4566", "AKIAIOSFODNN7EXAMPLE", "", ""},
		{"http://127.0.0.1:4566", "111122223333", "111122223333", "test"},
		{"https://kms.us-east-1.amazonaws.com", "AKIAIOSFODNN7EXAMPLE", "AKIAIOSFODNN7EXAMPLE", "real secret"},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", test.key)
		keys, err := credentials(t.Context(), endpoint.Endpoint{URL: test.url}, "")
		if err != nil {
			t.Fatal(err)
		}
		if keys == nil {
			if test.gets != "" {
				t.Errorf("%s got no credentials for access key %s", test.url, test.key)
			}
			continue
		}
		got, err := keys.Retrieve(t.Context())
		if err != nil || got.AccessKeyID != test.gets || got.SecretAccessKey != test.secret {
			t.Errorf("%s got access key %q and secret %q for %s, error %v", test.url, got.AccessKeyID, got.SecretAccessKey, test.key, err)
		}
	}
}

func TestEndpointTrustsCABundle(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(bundle, text, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_PROFILE", "")
	for value, want := range map[string]bool{bundle: true, "": false} {
		t.Setenv("AWS_CA_BUNDLE", value)
		e, err := configureEndpoint(t.Context(), endpoint.Endpoint{URL: server.URL}, "")
		if err != nil {
			t.Fatal(err)
		}
		_, err = e.Call(t.Context(), "us-east-1", "ListKeys", map[string]any{})
		if trusted := err == nil; trusted != want {
			t.Errorf("with AWS_CA_BUNDLE=%q, ListKeys returned %v", value, err)
		}
	}
}
