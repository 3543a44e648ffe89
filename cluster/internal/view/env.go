package view

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

// Development credentials for the root principal of account 000000000000. By default, nodes reject
// them when listening on a non-loopback address.
const (
	DevAccessKey = "test"
	DevSecretKey = "test"
)

// Env returns the environment variables that point AWS clients at a cluster: the gateway's URL,
// the default Region and the development credentials. A nonempty bundle is the path of a CA
// certificate for clients to trust.
func Env(endpoint, region, bundle string) [][2]string {
	var trust [][2]string
	if bundle != "" {
		trust = [][2]string{{"AWS_CA_BUNDLE", bundle}, {"NODE_EXTRA_CA_CERTS", bundle}} // Node.js ignores AWS_CA_BUNDLE
	}
	return append([][2]string{
		{"AWS_ENDPOINT_URL_KMS", endpoint},
		{"AWS_ENDPOINT_URL_STS", endpoint},
		{"AWS_REGION", region},
		{"AWS_DEFAULT_REGION", region}, // read by version 1 of the AWS CLI
		{"AWS_ACCESS_KEY_ID", DevAccessKey},
		{"AWS_SECRET_ACCESS_KEY", DevSecretKey},
	}, trust...)
}

// Exports renders variables as shell export commands, and unsets the AWS variables that would
// conflict with them.
func Exports(vars [][2]string) string {
	var b strings.Builder
	for _, v := range vars {
		fmt.Fprintf(&b, "export %s=%s\n", v[0], Quoted(v[1]))
	}
	return b.String() + "unset " + strings.Join(awsenv.AlwaysUnset(), " ") + "\n"
}

// Quoted quotes word for a POSIX shell, if it contains special characters.
func Quoted(word string) string {
	if word == "" {
		return ""
	}
	return shellquote.Script(word)
}

// FailureExports returns the shell commands that `meridian env` prints when it finds no cluster.
// They point clients at an invalid host; otherwise the shell would keep its previous endpoint and
// credentials, which may be real AWS ones. The host name shows up in client errors and explains the
// failure.
func FailureExports(env func(string) string) string {
	const nowhere = "http://meridian-env-failed.invalid"
	const overrideProfile = "export AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false\n"
	return Exports(append([][2]string{
		{"AWS_ENDPOINT_URL_KMS", nowhere},
		{"AWS_ENDPOINT_URL_STS", nowhere},
		{"AWS_ACCESS_KEY_ID", DevAccessKey},
		{"AWS_SECRET_ACCESS_KEY", DevSecretKey},
	}, awsenv.OtherServices(nowhere, env)...)) + overrideProfile + "false\n"
}

// AWSConfig returns an AWS config file with one profile per Region. The profiles include
// credentials because some SDKs ignore environment credentials when a profile is selected.
func AWSConfig(c *layout.Cluster) string {
	var b strings.Builder
	for _, r := range c.Regions {
		b.WriteByte('\n') // also before the first, because the user's file may not end with one
		name := "kms-" + r.Name
		endpoint := "http://" + c.RegionAddr(&r)
		fmt.Fprintf(&b, "[profile %s]\nregion = %s\nservices = %s\n", name, r.Name, name)
		fmt.Fprintf(&b, "aws_access_key_id = %s\naws_secret_access_key = %s\n\n", DevAccessKey, DevSecretKey)
		fmt.Fprintf(&b, "[services %s]\n", name)
		fmt.Fprintf(&b, "kms =\n  endpoint_url = %s\nsts =\n  endpoint_url = %s\n", endpoint, endpoint)
	}
	return b.String()
}
