package awsenv

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// loginVariables lists a variable's name, its value, and its value with logins disabled.
var loginVariables = [][3]string{
	{"AWS_ACCESS_KEY_ID", "AKIAUSERSOWNKEY00001", RejectedKey},
	{"AWS_ACCESS_KEY", "ASIAUSERSOWNKEY00001", RejectedKey},
	{"AWS_ACCESS_KEY_ID", "222233334444", "222233334444"},
	{"AWS_ACCESS_KEY_ID", "", ""},
	{"AWS_PROFILE", "dev", "dev"},
	{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/a", ""},
	{"AWS_BEARER_TOKEN_BEDROCK", "a", ""},
	{"AWS_CREDENTIAL_FILE", "a", ""},
	{"AWS_WEB_IDENTITY_TOKEN_FILE", "a", os.DevNull},
	{"AWS_WEB_IDENTITY_TOKEN_FILE", "", ""},
	{"AWS_ROLE_SESSION_NAME", "", RejectedKey},
	{"BOTO_CONFIG", "", os.DevNull},
	{"AWS_EC2_METADATA_DISABLED", "false", "true"},
}

const (
	profilesWithoutLogin = `# mine
[profile local]
# aws_access_key_id = AKIAUSERSOWNKEY00001
aws_access_key_id = 222233334444
aws_secret_access_key = test
services = local
[services local]
kms =
  endpoint_url = http://127.0.0.1:4566
`
	roleProfile = `[profile chained]
role_arn = arn:aws:iam::111122223333:role/a
duration_seconds = 900
source_profile = local
`
	// Each line that must go has the word "login".
	profilesWithLogin = `[default]
region = eu-north-1
AWS_ACCESS_KEY_ID: AKIAUSERSOWNKEY00001 ; login
aws_secret_access_key = login
  [profile sso]
  sso_session = login
  max_attempts = 2
[profile process]
credential_process = login --argument [a]
[profile instance]
role_arn = login
credential_source = Ec2InstanceMetadata
[profile console]
login_session = a
[profile token]
role_arn = login
web_identity_token_file = login`
)

func TestDisableLogin(t *testing.T) {
	for _, v := range loginVariables {
		if got := DisableLogin(v[0], v[1]); got != v[2] {
			t.Errorf("%s=%s becomes %q, want %q", v[0], v[1], got, v[2])
		}
	}
}

func TestDisableProfileLogins(t *testing.T) {
	got, ok := strings.CutPrefix(DisableProfileLogins(profilesWithoutLogin+profilesWithLogin), profilesWithoutLogin)
	if !ok {
		t.Fatalf("profiles without a login have changed:\n%s", got)
	}
	if strings.Contains(got, "login") {
		t.Errorf("a login is left:\n%s", got)
	}
	if n := strings.Count(got, "\naws_access_key_id = "+RejectedKey+"\n"); n != 6 {
		t.Errorf("%d profiles have the rejected key, want 6:\n%s", n, got)
	}
	for _, setting := range []string{"region = eu-north-1", "max_attempts = 2"} {
		if !strings.Contains(got, setting) {
			t.Errorf("the setting %q is lost:\n%s", setting, got)
		}
	}
}

func TestRoleKeepsItsSourceButNotItsDuration(t *testing.T) {
	want := strings.Replace(roleProfile, "duration_seconds = 900", "", 1) + uncachedDuration
	if diff := cmp.Diff(want, DisableProfileLogins(roleProfile)); diff != "" {
		t.Errorf("profile (-want +got):\n%s", diff)
	}
}

func TestLibrariesDisableSameLogins(t *testing.T) {
	sizetest.Slow(t)
	sizetest.TrackSources(t)
	const profiles = profilesWithoutLogin + roleProfile + profilesWithLogin
	want := []string{DisableProfileLogins(profiles)}
	for _, v := range loginVariables {
		want = append(want, v[2])
	}
	variables, err := json.Marshal(loginVariables)
	if err != nil {
		t.Fatal(err)
	}

	for program, args := range map[string][]string{
		"node": {"-e", `const { disableLogin, disableProfileLogins } = require("./node/logins.js");
const values = JSON.parse(process.argv[2]).map(([name, value]) => disableLogin(name, value) ?? "");
console.log(JSON.stringify([disableProfileLogins(process.argv[1]), ...values]));`},
		"python3": {"-B", "-S", "-c", `import json, sys
sys.path.append("python/meridian_kms")
from _logins import disable_login, disable_profile_logins
values = [disable_login(name, value) or "" for name, value, _ in json.loads(sys.argv[2])]
print(json.dumps([disable_profile_logins(sys.argv[1]), *values]))`},
	} {
		t.Run(program, func(t *testing.T) {
			sizetest.Needs(t, program)
			cmd := exec.CommandContext(t.Context(), program, append(args, profiles, string(variables))...)
			cmd.Dir = packagesDir
			cmd.Stderr = t.Output()
			output, err := cmd.Output()
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			if err := json.Unmarshal(output, &got); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("profiles and values (-Go +library):\n%s", diff)
			}
		})
	}
}

func TestJavaLibraryHasSamePatterns(t *testing.T) {
	source, err := os.ReadFile(packagesDir + "/java/src/main/java/io/github/meridiankms/Logins.java")
	if err != nil {
		t.Fatal(err)
	}
	joined := regexp.MustCompile(`"\s*\+ "`).ReplaceAllString(string(source), "")
	for _, pattern := range []*regexp.Regexp{keyOfAWS, loginLine, credentialLine} {
		if want := strconv.Quote(pattern.String()); !strings.Contains(joined, want) {
			t.Errorf("Logins.java lacks the pattern %s", want)
		}
	}
}
