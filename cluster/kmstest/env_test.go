package kmstest_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// TestSetenv starts from a developer's environment, in which a closed local port stands for AWS.
func TestSetenv(t *testing.T) {
	const elsewhere = "http://127.0.0.1:1"
	profiles := filepath.Join(t.TempDir(), "config")
	kmstest.OK(t, os.WriteFile(profiles, []byte("[default]\nignore_configured_endpoint_urls = true\n"), 0o600))
	for name, value := range map[string]string{
		"AWS_CONFIG_FILE":                     profiles,
		"AWS_PROFILE":                         "production",
		"AWS_ACCESS_KEY_ID":                   "production",
		"AWS_SESSION_TOKEN":                   "production",
		"AWS_ENDPOINT_URL_KMS":                elsewhere,
		"AWS_ENDPOINT_URL_S3":                 elsewhere,
		"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
		"AWS_USE_FIPS_ENDPOINT":               "true",
		"AWS_KMS_KEY_ID":                      "alias/orders",
		"no_proxy":                            "internal",
		"NO_PROXY":                            "",
	} {
		t.Setenv(name, value)
	}
	server := kmstest.Start(t, kmstest.Regions("eu-west-1"), kmstest.Account("111122223333"))
	before := slices.Sorted(slices.Values(os.Environ()))

	t.Run("redirected", func(t *testing.T) {
		server.For(t).Setenv("eu-west-1")
		cfg, err := config.LoadDefaultConfig(t.Context())
		kmstest.OK(t, err)
		client := kms.NewFromConfig(cfg)
		for _, endpoint := range []*string{client.Options().BaseEndpoint, s3.NewFromConfig(cfg).Options().BaseEndpoint} {
			if got := aws.ToString(endpoint); got != server.URL {
				t.Fatalf("a client's endpoint is %q, want %s", got, server.URL)
			}
		}
		key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		kmstest.OK(t, err)
		if arn := *key.KeyMetadata.Arn; !strings.HasPrefix(arn, "arn:aws:kms:eu-west-1:111122223333:") {
			t.Errorf("created %s, want a key in the test's Region and account", arn)
		}
		for name, want := range map[string]string{"AWS_KMS_KEY_ID": "alias/orders", "NO_PROXY": "internal,127.0.0.1"} {
			if got := os.Getenv(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	})

	if after := slices.Sorted(slices.Values(os.Environ())); !slices.Equal(after, before) {
		t.Error("the environment was not restored") // it is not printed, because it may hold secrets
	}
}
