package command

import (
	"crypto/rand"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// NoRequestHint is the advice for a command that has sent no request to the server.
const NoRequestHint = "it must use the endpoint in AWS_ENDPOINT_URL or MERIDIAN_ENDPOINT; an old SDK, such as " +
	"the one for Java before 2.28.1, needs it in code and may have called AWS instead"

// A Server is the Meridian server that a command is tested against.
type Server struct {
	URL        string
	Region     string // the command's default
	AccessCode string // of the control API; empty if that needs none
}

// Environment returns the variables for a command that should send its AWS requests only to server. It removes the
// user's endpoints, credentials and proxies from inherited, hides the AWS configuration files, and sets the endpoint,
// the Region and the development credentials. The application's own variables, such as AWS_KMS_KEY_ID, stay.
//
// This guards against reaching real AWS by accident. It is not a sandbox: a command can ignore the variables.
func Environment(inherited []string, server Server) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		return divertsRequests(name)
	})
	url := server.URL
	if server.AccessCode != "" {
		env = append(env, "MERIDIAN_ACCESS_CODE="+server.AccessCode)
	}
	const noCABundle = ""
	for _, v := range slices.Concat(view.Env(url, server.Region, noCABundle), awsenv.ForTest(url)) { // name and value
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

// divertsRequests reports whether a variable could send a request elsewhere, or sign it with the user's credentials.
func divertsRequests(name string) bool {
	switch name {
	case "MERIDIAN_ACCESS_CODE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME",
		"AMAZON_ACCESS_KEY_ID", "AMAZON_SECRET_ACCESS_KEY", "AMAZON_SESSION_TOKEN":
		return true
	}
	// Terraform and many applications read variables such as AWS_STS_ENDPOINT and AWS_KMS_ENDPOINT_URL.
	namesEndpoint := strings.HasSuffix(strings.TrimSuffix(name, "_URL"), "_ENDPOINT")
	return (strings.HasPrefix(name, "AWS_") && namesEndpoint) || awsenv.Hidden(name) || awsenv.SelectsProxy(name)
}

// WithRegion returns a shell command that runs line with a default Region, which may be empty. It lets another
// shell reproduce a run that depended on the user's Region.
func WithRegion(region, line string) string {
	if region == "" {
		return line
	}
	return "AWS_REGION=" + region + " " + line
}
