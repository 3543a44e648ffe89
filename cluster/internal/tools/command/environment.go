package command

import (
	"crypto/rand"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/base/awsenv"
	"github.com/meridian-kms/meridian/cluster/view"
)

// NoRequestHint is the advice for a command that has sent no request to the server.
const NoRequestHint = "it must use the endpoint in AWS_ENDPOINT_URL or MERIDIAN_ENDPOINT; an old SDK, such as " +
	"the one for Java before 2.28.1, needs it in code and may have called AWS instead"

// Environment returns the variables for a command that should send its AWS requests only to the Meridian
// server at url. It removes the user's AWS and proxy settings from inherited, hides the AWS configuration
// files, and sets the endpoint, the Region and the development credentials.
//
// This guards against reaching real AWS by accident. It is not a sandbox: a command can ignore the variables.
func Environment(inherited []string, url, region string) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		if selectsRetries(name) { // part of the behavior under test
			return false
		}
		ofAWS := strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "AMAZON_")
		return ofAWS || awsenv.Hidden(name) || awsenv.SelectsProxy(name) || name == "MERIDIAN_ACCESS_CODE"
	})
	const noCABundle = ""
	for _, v := range slices.Concat(view.Env(url, region, noCABundle), awsenv.ForTest(url)) { // name and value
		env = append(env, v[0]+"="+v[1])
	}
	const loopback = "127.0.0.1,localhost,::1"
	return append(
		env, // os/exec uses the last value of a repeated name
		// A client that ignores the endpoint would go to AWS over HTTPS. With the server as its HTTPS proxy,
		// its CONNECT request fails instead, because the server opens no tunnels.
		"HTTPS_PROXY="+url, "https_proxy="+url, "NO_PROXY="+loopback, "no_proxy="+loopback,
		"MERIDIAN_ENDPOINT="+url,
		// A new value gives each test an empty account, and keeps `go test` from using cached results.
		"MERIDIAN_ACCOUNT_SEED="+rand.Text(),
	)
}

// selectsRetries reports whether a variable selects an SDK's retry behavior or timeouts, as AWS_RETRY_MODE,
// AWS_NEW_RETRIES_2026 and AWS_ENABLE_DEFAULT_SOCKET_TIMEOUT_2026 do.
func selectsRetries(name string) bool {
	contains := func(word string) bool { return strings.Contains(name, word) }
	hasKeyword := slices.ContainsFunc([]string{"_RETRY", "_RETRIES", "_TIMEOUT"}, contains)
	return hasKeyword || name == "AWS_MAX_ATTEMPTS" || name == "AWS_DEFAULTS_MODE"
}
