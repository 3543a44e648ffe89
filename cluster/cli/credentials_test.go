package cli

import (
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
