package logins

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
)

// loginVariables lists a variable's name, its value, and its value with logins disabled.
var loginVariables = [][3]string{
	{"AWS_ACCESS_KEY_ID", "AKIAUSERSOWNKEY00001", awsenv.HiddenAccessKey},
	{"AWS_ACCESS_KEY", "ASIAUSERSOWNKEY00001", awsenv.HiddenAccessKey},
	{"AWS_ACCESS_KEY_ID", "222233334444", "222233334444"},
	{"AWS_ACCESS_KEY_ID", "", ""},
	{"AWS_PROFILE", "dev", "dev"},
	{"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/a", ""},
	{"AWS_BEARER_TOKEN_BEDROCK", "a", ""},
	{"AWS_CREDENTIAL_FILE", "a", ""},
	{"AWS_WEB_IDENTITY_TOKEN_FILE", "a", os.DevNull},
	{"AWS_WEB_IDENTITY_TOKEN_FILE", "", ""},
	{"AWS_ROLE_SESSION_NAME", "", awsenv.HiddenAccessKey},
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
		if got := disableLogin(v[0], v[1], noKeyIsDefined); got != v[2] {
			t.Errorf("%s=%s becomes %q, want %q", v[0], v[1], got, v[2])
		}
	}
}

func TestDisableProfileLogins(t *testing.T) {
	disabled := disableProfileLogins(profilesWithoutLogin+profilesWithLogin, noKeyIsDefined)
	got, ok := strings.CutPrefix(disabled, profilesWithoutLogin)
	if !ok {
		t.Fatalf("profiles without a login have changed:\n%s", got)
	}
	if strings.Contains(got, "login") {
		t.Errorf("a login is left:\n%s", got)
	}
	if n := strings.Count(got, "\naws_access_key_id = "+awsenv.HiddenAccessKey+"\n"); n != 6 {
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
	if diff := cmp.Diff(want, disableProfileLogins(roleProfile, noKeyIsDefined)); diff != "" {
		t.Errorf("profile (-want +got):\n%s", diff)
	}
}

func noKeyIsDefined(string) bool { return false }

func TestDefinedKeyIsNoLogin(t *testing.T) {
	const alice = "AKIAALICEEXAMPLE0001"
	isAlice := func(key string) bool { return key == alice }
	if got := disableLogin("AWS_ACCESS_KEY_ID", alice, isAlice); got != alice {
		t.Errorf("the variable becomes %q, want it unchanged", got)
	}
	const profile = "[alice]\naws_access_key_id = " + alice + "\n"
	if got := disableProfileLogins(profile, isAlice); got != profile {
		t.Errorf("the profile has changed:\n%s", got)
	}
	if got := disableProfileLogins(profile+"sso_session = a\n", isAlice); strings.Contains(got, "sso_") {
		t.Errorf("a login beside the key is left:\n%s", got)
	}
}

func TestHiderCopiesProfilesUntilClosed(t *testing.T) {
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, ".aws"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{".aws/config": profilesWithLogin, "relative": roleProfile} {
		if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var h Hider
	env := map[string]string{"HOME": home, "AWS_SHARED_CREDENTIALS_FILE": "relative", "AWS_BEARER_TOKEN_A": "a"}
	got, err := h.Changes(t.Context(), Process{Env: env, Dir: home})
	if err != nil {
		t.Fatal(err)
	}
	copies := map[string]string{"AWS_CONFIG_FILE": profilesWithLogin, "AWS_SHARED_CREDENTIALS_FILE": roleProfile}
	want := map[string]string{
		"AWS_BEARER_TOKEN_A":        "",
		"AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ROLE_SESSION_NAME":     awsenv.HiddenAccessKey,
		"BOTO_CONFIG":               os.DevNull,
	}
	for name, original := range copies {
		want[name] = got[name]
		if text := awsenv.ReadConfig(got[name]); text != disableProfileLogins(original, noKeyIsDefined) {
			t.Errorf("%s names a file with:\n%s", name, text)
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("changes (-want +got):\n%s", diff)
	}

	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Dir(got["AWS_CONFIG_FILE"])); err == nil {
		t.Error("the copies outlast Close")
	}
}
