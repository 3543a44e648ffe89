package awsenv

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const testEndpoint = "http://127.0.0.1:4566"

// honorEndpoints is exported in every shell.
var honorEndpoints = [2]string{"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false"}

type environment map[string]string

func (e environment) get(name string) string { return e[name] }

func (e environment) set(vars [][2]string) {
	for _, v := range vars {
		e[v[0]] = v[1]
	}
}

func TestShell(t *testing.T) {
	const both = "NO_PROXY=127.0.0.1 no_proxy=127.0.0.1"
	for _, tc := range []struct {
		name, variables, config string
		conflicts, changes      string // a change without a value unsets the variable
	}{
		{name: "harmless", variables: "AWS_USE_FIPS_ENDPOINT=false AWS_WEB_IDENTITY_TOKEN_FILE=a HTTPS_PROXY=p"},
		{name: "always unset", variables: "AWS_SECURITY_TOKEN=a", conflicts: "AWS_SECURITY_TOKEN"},
		{
			name: "expiration", variables: "AWS_CREDENTIAL_EXPIRATION=2020-01-01T00:00:00Z",
			conflicts: "AWS_CREDENTIAL_EXPIRATION", changes: "AWS_CREDENTIAL_EXPIRATION",
		},
		{
			name: "FIPS", variables: "AWS_USE_FIPS_ENDPOINT=TRUE",
			conflicts: "AWS_USE_FIPS_ENDPOINT", changes: "AWS_USE_FIPS_ENDPOINT=false",
		},
		{
			name: "default profile", config: "[default]\nuse_dualstack_endpoint = true",
			conflicts: "use_dualstack_endpoint", changes: "AWS_USE_DUALSTACK_ENDPOINT=false",
		},
		{
			name: "selected profile", variables: "AWS_PROFILE=work", config: "[profile work]\nuse_fips_endpoint = true",
			conflicts: "use_fips_endpoint",
		},
		{
			name: "default profile behind the selected one", variables: "AWS_PROFILE=work",
			config: "[default]\nuse_fips_endpoint = true", changes: "AWS_USE_FIPS_ENDPOINT=false",
		},
		{
			name: "second eval", variables: "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false",
			config: "[default]\nignore_configured_endpoint_urls = true",
		},
		{
			name: "variable in the path", variables: "AWS_CONFIG_FILE=${HOME}/config",
			config:    "[default]\nuse_fips_endpoint = true",
			conflicts: "use_fips_endpoint", changes: "AWS_USE_FIPS_ENDPOINT=false",
		},
		{name: "endless file", variables: "AWS_CONFIG_FILE=/dev/zero"},
		{name: "proxy", variables: "http_proxy=p", conflicts: "HTTP_PROXY", changes: both},
		{name: "proxy for all", variables: "ALL_PROXY=p", conflicts: "ALL_PROXY", changes: both},
		{name: "exempt", variables: "HTTP_PROXY=p NO_PROXY=a,127.0.0.1"},
		{
			name: "empty list", variables: "HTTP_PROXY=p NO_PROXY=127.0.0.1 no_proxy=",
			conflicts: "HTTP_PROXY", changes: both,
		},
		{name: "all exempt", variables: "HTTP_PROXY=p no_proxy=*"},
		{
			name: "two lists", variables: "HTTP_PROXY=p NO_PROXY=127.0.0.1 no_proxy=127.0.0.10",
			conflicts: "HTTP_PROXY", changes: "NO_PROXY=127.0.0.1 no_proxy=127.0.0.10,127.0.0.1",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			env := environment{"HOME": t.TempDir(), "AWS_CONFIG_FILE": "~/config"}
			t.Setenv("no_proxy", "unused") // the user's may be empty
			for variable := range strings.FieldsSeq(tc.variables) {
				name, value, _ := strings.Cut(variable, "=")
				env[name] = value
				t.Setenv(name, value)
			}
			if err := os.WriteFile(filepath.Join(env["HOME"], "config"), []byte(tc.config), 0o600); err != nil {
				t.Fatal(err)
			}

			var conflicts []string
			for _, c := range Conflicts(testEndpoint, env.get) {
				conflicts = append(conflicts, c.Name)
			}
			if got := strings.Join(conflicts, " "); got != tc.conflicts {
				t.Errorf("the conflicts are %q, want %q", got, tc.conflicts)
			}

			changes := ForShell(testEndpoint, env.get)
			if slices.Index(changes.Export, honorEndpoints) != 0 {
				t.Fatalf("the exports are %q, want %q first", changes.Export, honorEndpoints)
			}
			words := slices.Clone(changes.Unset)
			for _, v := range changes.Export[1:] {
				words = append(words, v[0]+"="+v[1])
			}
			if got := strings.Join(words, " "); got != tc.changes {
				t.Errorf("the changes are %q, want %q", got, tc.changes)
			}

			for _, name := range append(AlwaysUnset(), changes.Unset...) {
				delete(env, name)
			}
			env.set(changes.Export)
			if got := Conflicts(testEndpoint, env.get); len(got) > 0 {
				t.Errorf("after the changes, the conflicts are %v, want none", got)
			}
		})
	}
}

func TestHTTPSProxyAndIPv6(t *testing.T) {
	want := Changes{Export: [][2]string{honorEndpoints, {"NO_PROXY", "a,::1,[::1]"}, {"no_proxy", "a,::1,[::1]"}}}
	for _, proxy := range []string{"https_proxy", "HTTP_PROXY"} {
		got := ForShell("https://[::1]:4566", environment{proxy: "p", "no_proxy": "a"}.get)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("changes with %s (-want +got):\n%s", proxy, diff)
		}
	}
}

var profileTexts = map[string]string{
	"[default]\r\na=true\r\nb = false\r\n":                     "a",
	"[ profile  \"default\" ] # mine\n  A : True ; why":        "a",
	"[default]\n# a = true\n= true\n[profile other]\nb = true": "",
	"[default]\ns3 =\n  a = true\n\n  b = true\nc = true":      "c",
	"[default]\ns3 =\n[profile default]\n  a = true":           "a",
	"[DEFAULT]\na = true\n[profile DEFAULT]\nb = true":         "a",
	"a = true\n[services default]\nb = true":                   "",
}

func TestEnabledKeys(t *testing.T) {
	for text, want := range profileTexts {
		if got := enabledKeys(text, defaultProfile); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%q enables %q, want %q", text, got, want)
		}
	}
}

func FuzzEnabledKeys(f *testing.F) {
	for text := range profileTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		keys := enabledKeys(text+"\n[default]\nlast = true", defaultProfile)
		if !slices.Contains(keys, "last") {
			t.Errorf("the keys are %q, want the one of the last section among them", keys)
		}
		if slices.Contains(keys, "") { // it would match every setting without a profileKey
			t.Errorf("the keys are %q, want no empty one", keys)
		}
	})
}
