package rootlock

import (
	"os"
	"path/filepath"
	"testing"
)

// TestKMSCredentialsAfterEnv sends no request.
func TestKMSCredentialsAfterEnv(t *testing.T) {
	profiles := filepath.Join(t.TempDir(), "config")
	const profile = "[default]\nregion = us-west-2\naws_access_key_id = MINE\naws_secret_access_key = x\n"
	if err := os.WriteFile(profiles, []byte(profile), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL_KMS":        "http://127.0.0.1:1",
		"AWS_ENDPOINT_URL_STS":        "http://127.0.0.1:1",
		"AWS_ACCESS_KEY_ID":           "test",
		"AWS_SECRET_ACCESS_KEY":       "test",
		"AWS_PROFILE":                 "",
		"AWS_DEFAULT_PROFILE":         "",
		"AWS_WEB_IDENTITY_TOKEN_FILE": "",
		"AWS_CONFIG_FILE":             profiles,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"AWS_EC2_METADATA_DISABLED":   "true",
	} {
		t.Setenv(name, value)
	}

	for _, tc := range []struct{ name, endpoint, accessKey string }{
		{"AWS", "", "MINE"},
		{"FIPS", "https://kms-fips.eu-west-1.amazonaws.com", "MINE"},
		{"dual-stack", "https://kms.eu-west-1.api.aws/", "MINE"},
		{"VPC endpoint", "https://vpce-1-a.kms.eu-west-1.vpce.amazonaws.com", "MINE"},
		{"Meridian", "http://127.0.0.1:2", "test"},
		{"Meridian behind a load balancer", "https://kms-1.eu-west-1.elb.amazonaws.com", "test"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			provider := kmsProvider{Key: "arn:aws:kms:eu-west-1:111122223333:alias/root", Endpoint: tc.endpoint}
			client, err := provider.client(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			key, err := client.Options().Credentials.Retrieve(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if key.AccessKeyID != tc.accessKey {
				t.Errorf("the client signs with %s, want %s", key.AccessKeyID, tc.accessKey)
			}
			if got := client.Options().Region; got != "eu-west-1" {
				t.Errorf("the client's Region is %s, want the key's, eu-west-1", got)
			}
		})
	}
}
