// Package awsenv lists the settings that keep AWS clients from reaching Meridian, and overrides them.
//
// A user's shell gets only the changes that it needs ([ForShell]), because it also runs other programs.
// A test is isolated from all of the user's endpoints and credentials ([Hidden] and [ForTest]). The
// libraries for Python, Node.js and Java cannot import the table, so this package's tests compare them with it.
package awsenv

import "os"

// shellAction is what `meridian env` does about a setting.
type shellAction int

const (
	keep        shellAction = iota // the variables that env exports take precedence
	alwaysUnset                    // in every shell
	unsetIfSet
	turnOff // export "false" if it is on
	// alwaysOff is alwaysUnset, followed by an export of "false". It is for a setting that sends clients to AWS, so
	// that nothing depends on whether this package reads a profile as every SDK does.
	alwaysOff
)

// setting is an environment variable that selects an AWS client's endpoint or credentials.
type setting struct {
	variable   string
	profileKey string // of a Boolean that a profile can also turn on; the variable takes precedence
	property   string // the system property that the Java library overrides instead
	inShell    shellAction
	inTest     string // the value in a test; if empty, all variables whose names start with variable are unset
	effect     string // the warning of `meridian doctor`, if the setting is a problem
}

const (
	sendsToken      = "clients will send it with the credentials of `meridian env`, which have no session token"
	rejectsEndpoint = "some SDKs then reject a custom endpoint"
)

// settings omits the other AWS_ variables, because applications have their own, such as AWS_KMS_KEY_ID.
// Proxies are in proxy.go.
var settings = []setting{
	{variable: "AWS_SESSION_TOKEN", property: "aws.sessionToken", inShell: alwaysUnset, effect: sendsToken},
	{variable: "AWS_SECURITY_TOKEN", inShell: alwaysUnset, effect: sendsToken},
	{variable: "AWS_PROFILE", inShell: alwaysUnset}, // no warning: it may be one from `meridian aws-config`
	{variable: "AWS_DEFAULT_PROFILE", inShell: alwaysUnset},
	{
		variable:   "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
		profileKey: "ignore_configured_endpoint_urls",
		property:   "aws.ignoreConfiguredEndpointUrls",
		inShell:    alwaysOff,
		effect:     "clients ignore all configured endpoints and call the real AWS",
	},
	{
		variable:   "AWS_USE_FIPS_ENDPOINT",
		profileKey: "use_fips_endpoint",
		property:   "aws.useFipsEndpoint",
		inShell:    turnOff,
		effect:     rejectsEndpoint,
	},
	{
		variable:   "AWS_USE_DUALSTACK_ENDPOINT",
		profileKey: "use_dualstack_endpoint",
		property:   "aws.useDualstackEndpoint",
		inShell:    turnOff,
		effect:     rejectsEndpoint,
	},
	{
		variable: "AWS_CREDENTIAL_EXPIRATION",
		inShell:  unsetIfSet,
		effect:   "after that time, clients treat the credentials of `meridian env` as expired",
	},
	{
		variable: "AWS_SECRET_KEY",
		inShell:  unsetIfSet,
		effect:   "the SDK for Java 1.x prefers it to the secret of `meridian env`",
	},
	{variable: "AWS_ENDPOINT_URL_", property: "aws.endpointUrl"},
	{variable: "AWS_ACCESS_KEY", property: "aws.accessKeyId"},
	{variable: "AWS_BEARER_TOKEN_"},
	{variable: "AWS_CREDENTIAL_"},
	{variable: "AWS_CONTAINER_"},
	{variable: "AWS_WEB_IDENTITY_TOKEN_FILE"},
	{variable: "AWS_CONFIG_FILE", property: "aws.configFile", inTest: os.DevNull},
	{variable: "AWS_SHARED_CREDENTIALS_FILE", property: "aws.sharedCredentialsFile", inTest: os.DevNull},
	{variable: "AWS_CREDENTIAL_PROFILES_FILE", inTest: os.DevNull}, // the SDK for Java 1.x
	{variable: "BOTO_CONFIG", inTest: os.DevNull},
	{variable: "AWS_EC2_METADATA_DISABLED", property: "aws.disableEc2Metadata", inTest: "true"},
}
