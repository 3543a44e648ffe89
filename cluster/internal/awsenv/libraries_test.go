package awsenv

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

const packagesDir = "../../packages"

// TestLibrariesFollowTable redirects an environment that has every setting.
func TestLibrariesFollowTable(t *testing.T) {
	sizetest.Slow(t)
	sizetest.TrackSources(t)
	before := environment{"AWS_KMS_KEY_ID": "mine", "NO_PROXY": "mine", "no_proxy": "mine"}
	for _, s := range settings {
		before[s.variable] = "mine"
		before[s.variable+"X"] = "mine"
	}
	want := maps.Clone(before)
	maps.DeleteFunc(want, func(name, _ string) bool { return Hidden(name) })
	want.set(ForTest(testEndpoint))
	want.set(BypassProxy(testEndpoint, before.get))

	for program, args := range map[string][]string{
		"node": {"-e", `require("./node/environment.js").redirect(process.argv[1], "111122223333", "us-east-1");
console.log(JSON.stringify(process.env));`},
		"python3": {"-B", "-S", "-c", `import json, os, sys
sys.path.append("python/meridian_kms")
import _environment
_environment.redirect(sys.argv[1], "111122223333", "us-east-1")
print(json.dumps(dict(os.environ)))`},
	} {
		t.Run(program, func(t *testing.T) {
			sizetest.Needs(t, program)
			cmd := exec.CommandContext(t.Context(), program, append(args, testEndpoint)...)
			cmd.Dir = packagesDir
			cmd.Stderr = t.Output()
			cmd.Env = cmd.Environ()
			for name, value := range before {
				cmd.Env = append(cmd.Env, name+"="+value)
			}
			output, err := cmd.Output()
			if err != nil {
				t.Fatal(err)
			}

			var got environment
			if err := json.Unmarshal(output, &got); err != nil {
				t.Fatal(err)
			}
			maps.DeleteFunc(got, func(name, _ string) bool { return before[name] == "" && want[name] == "" })
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("environment (-table +library):\n%s", diff)
			}
		})
	}
}

// TestJavaLibraryFollowsTable reads the library's source, because running it needs Maven and the AWS SDK.
func TestJavaLibraryFollowsTable(t *testing.T) {
	source, err := os.ReadFile(packagesDir + "/java/src/main/java/io/github/meridiankms/SystemProperties.java")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range settings {
		if s.property == "" {
			continue
		}
		want := strconv.Quote(s.property)
		switch {
		case s.profileKey != "":
			want += `, "false"`
		case s.inTest != "":
			want += ", " + strconv.Quote(s.inTest)
		}
		if !strings.Contains(string(source), want) {
			t.Errorf("SystemProperties.java does not override %s: want it to contain %s", s.variable, want)
		}
	}
}
