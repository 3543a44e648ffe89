package command

import (
	"slices"
	"testing"
)

func TestEnvironmentDropsOnlyEndpointsAndCredentials(t *testing.T) {
	for variable, kept := range map[string]bool{
		"AWS_RETRY_MODE=standard":                     true,
		"AWS_NEW_RETRIES_2026=true":                   true,
		"AWS_MAX_ATTEMPTS=7":                          true,
		"AWS_ENABLE_DEFAULT_SOCKET_TIMEOUT_2026=true": true,
		"all_proxy=http://127.0.0.1:2":                false,
		"AWS_KMS_KEY_ID=alias/orders":                 true,
		"AWS_STS_REGIONAL_ENDPOINTS=regional":         true,
		"AWS_KMS_ENDPOINT=http://127.0.0.1:2":         false,
		"AWS_ENDPOINT_URL_S3=http://127.0.0.1:2":      false,
		"AWS_SESSION_TOKEN=secret":                    false,
		"AMAZON_SECRET_ACCESS_KEY=secret":             false,
		"EDITOR=vi":                                   true,
		"AWS_PROFILE=production":                      false,
	} {
		env := Environment([]string{variable}, Server{URL: "http://127.0.0.1:1", Region: "us-east-1"})
		if slices.Contains(env, variable) != kept {
			t.Errorf("%s: kept is %t", variable, !kept)
		}
	}
}
