package logins

import (
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
)

// The AWS CLI caches the session of a role under a hash of its parameters, and then needs no login. Each role
// therefore gets a duration or a session name that the user's sessions do not have.
const uncachedDuration = "\nduration_seconds = 3599\n"

const keyOfAWSPattern = `A[KS]IA[A-Z0-9]{16}`

var (
	keyOfAWS  = regexp.MustCompile(keyOfAWSPattern)
	loginLine = regexp.MustCompile(`(?im)^\s*(aws_access_key_id\W+` + keyOfAWSPattern +
		`|sso_|login_session|credential_process|credential_source\W+Ec[2s]|web_identity_)`)
	credentialLine = regexp.MustCompile(
		`(?im)^[ \t]*(aws_|sso_|login_session|credential_|web_identity_|role_arn|source_profile).*`,
	)
	roleLine     = regexp.MustCompile(`(?im)^[ \t]*role_arn\b`)
	durationLine = regexp.MustCompile(`(?im)^[ \t]*duration_seconds\b.*`)
	sectionStart = regexp.MustCompile(`(?m)^[ \t]*\[`)
)

// loginsWhenUnset are the variables that select a login also when they are not set.
var loginsWhenUnset = []string{"AWS_EC2_METADATA_DISABLED", "AWS_ROLE_SESSION_NAME", "BOTO_CONFIG"}

// disableLogin returns the value of a variable with which it selects no login. An empty value stands for a variable
// that is not set. For the variables that name a file of profiles, see [disableProfileLogins]. An access key for
// which isDefined is true is no login.
func disableLogin(name, value string, isDefined func(key string) bool) string {
	switch {
	case strings.HasPrefix(name, "AWS_ACCESS_KEY") && keyOfAWS.MatchString(value) && !isDefined(value):
		return awsenv.HiddenAccessKey
	case strings.HasPrefix(name, "AWS_CONTAINER_"), strings.HasPrefix(name, "AWS_BEARER_TOKEN_"):
		return ""
	case name == "AWS_WEB_IDENTITY_TOKEN_FILE" && value != "":
		return os.DevNull // without the variable, clients would go on to a profile
	case name == "AWS_ROLE_SESSION_NAME": // only web identities use it; see uncachedDuration
		return awsenv.HiddenAccessKey
	case name == "AWS_CREDENTIAL_FILE":
		return ""
	case name == "BOTO_CONFIG":
		return os.DevNull
	case name == "AWS_EC2_METADATA_DISABLED":
		return "true"
	}
	return value
}

// disableProfileLogins returns a file of profiles in which [awsenv.HiddenAccessKey] replaces each login.
func disableProfileLogins(text string, isDefined func(key string) bool) string {
	isLogin := func(line string) bool {
		key := keyOfAWS.FindString(line)
		return key == "" || !isDefined(key)
	}
	var b strings.Builder
	start := 0
	for _, next := range append(sectionStart.FindAllStringIndex(text, -1), []int{len(text)}) {
		section := text[start:next[0]]
		start = next[0]
		if slices.ContainsFunc(loginLine.FindAllString(section, -1), isLogin) {
			section = credentialLine.ReplaceAllString(section, "")
			section += "\naws_access_key_id = " + awsenv.HiddenAccessKey + "\naws_secret_access_key = test\n"
		} else if roleLine.MatchString(section) { // its source may be a login
			section = durationLine.ReplaceAllString(section, "") + uncachedDuration
		}
		b.WriteString(section)
	}
	return b.String()
}
