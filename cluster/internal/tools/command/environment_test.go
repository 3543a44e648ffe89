package command

import (
	"slices"
	"testing"
)

func TestEnvironmentKeepsOnlyRetryAndTimeoutSettings(t *testing.T) {
	for variable, kept := range map[string]bool{
		"AWS_RETRY_MODE=standard":                     true,
		"AWS_NEW_RETRIES_2026=true":                   true,
		"AWS_MAX_ATTEMPTS=7":                          true,
		"AWS_ENABLE_DEFAULT_SOCKET_TIMEOUT_2026=true": true,
		"all_proxy=http://127.0.0.1:2":                false,
		"EDITOR=vi":                                   true,
		"AWS_PROFILE=production":                      false,
	} {
		env := Environment([]string{variable}, "http://127.0.0.1:1", "us-east-1")
		if slices.Contains(env, variable) != kept {
			t.Errorf("%s: kept is %t", variable, !kept)
		}
	}
}
