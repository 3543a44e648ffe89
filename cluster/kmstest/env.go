package kmstest

import (
	"cmp"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/view"
)

// conflictingPrefixes match the variables that select other endpoints or credentials. The remaining
// AWS_ variables are kept, because applications have their own, such as AWS_KMS_KEY_ID. The libraries
// for Python and Node.js have the same list.
var conflictingPrefixes = []string{
	"AWS_ENDPOINT_URL_",
	"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
	"AWS_USE_FIPS_ENDPOINT",
	"AWS_USE_DUALSTACK_ENDPOINT",
	"AWS_PROFILE",
	"AWS_DEFAULT_PROFILE",
	"AWS_ACCESS_KEY",
	"AWS_SECRET_KEY",
	"AWS_SESSION_TOKEN",
	"AWS_SECURITY_TOKEN",
	"AWS_BEARER_TOKEN_",
	"AWS_CREDENTIAL_",
	"AWS_CONTAINER_",
	"AWS_WEB_IDENTITY_TOKEN_FILE",
}

// Setenv points the AWS SDKs' standard environment variables at the server, the test's account and a
// default Region, until the test ends. Code that then calls config.LoadDefaultConfig, and child
// processes, use Meridian for every service and ignore the user's profiles and credentials.
// Configurations that were loaded earlier are not affected.
//
// Like [testing.T.Setenv], it cannot be used in parallel tests.
func (k *KMS) Setenv(region string) {
	k.t.Helper()
	endpoint, err := url.Parse(k.URL)
	OK(k.t, err)
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if slices.ContainsFunc(conflictingPrefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			k.t.Setenv(name, "") // restores the value when the test ends
			OK(k.t, os.Unsetenv(name))
		}
	}
	noProxy := cmp.Or(os.Getenv("no_proxy"), os.Getenv("NO_PROXY"))
	if noProxy != "*" {
		noProxy = strings.TrimPrefix(noProxy+","+endpoint.Hostname(), ",")
	}
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL":             k.URL, // other services fail at Meridian instead of reaching AWS
		"AWS_ENDPOINT_URL_KMS":         k.URL,
		"AWS_ENDPOINT_URL_STS":         k.URL,
		"AWS_REGION":                   region,
		"AWS_DEFAULT_REGION":           region,
		"AWS_ACCOUNT_ID":               k.account,
		"AWS_ACCESS_KEY_ID":            k.accessKey(),
		"AWS_SECRET_ACCESS_KEY":        view.DevSecretKey,
		"AWS_CONFIG_FILE":              os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE":  os.DevNull,
		"AWS_CREDENTIAL_PROFILES_FILE": os.DevNull,
		"BOTO_CONFIG":                  os.DevNull,
		"AWS_EC2_METADATA_DISABLED":    "true",
		"NO_PROXY":                     noProxy,
		"no_proxy":                     noProxy,
	} {
		k.t.Setenv(name, value)
	}
}
