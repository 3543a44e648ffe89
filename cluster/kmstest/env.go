package kmstest

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// redirects counts the calls of Setenv that are in effect.
var redirects atomic.Int32

// Setenv points the AWS SDKs' standard environment variables at the server, the test's account and a
// default Region, until the test ends. Code that then calls config.LoadDefaultConfig, and child
// processes, use Meridian for every service and ignore the user's profiles and credentials.
// Configurations that were loaded earlier are not affected.
//
// Like [testing.T.Setenv], it cannot be used in parallel tests.
func (k *KMS) Setenv(region string) {
	k.t.Helper()
	hideCredentials(k.t, k.URL) // or the redirect could save the user's key, and put it back
	redirects.Add(1)
	k.t.Cleanup(func() { redirects.Add(-1) })
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if awsenv.Hidden(name) {
			k.t.Setenv(name, "") // restores the value when the test ends
			OK(k.t, os.Unsetenv(name))
		}
	}

	const noCABundle = ""
	for _, v := range slices.Concat(
		view.Env(k.URL, region, noCABundle), awsenv.ForTest(k.URL), awsenv.BypassProxy(k.URL, os.Getenv),
	) {
		k.t.Setenv(v[0], v[1])
	}
	k.t.Setenv("AWS_ACCOUNT_ID", k.account)
	k.t.Setenv("AWS_ACCESS_KEY_ID", k.accessKey())
}
