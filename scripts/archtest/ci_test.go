package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestCINamesEveryTestTarget checks that .ci/run either runs each make target that tests something, or
// lists it as skipped.
func TestCINamesEveryTestTarget(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	// These targets test nothing, or only what other targets test.
	named := []string{"build", "format", "check", "help", "help-all", "clean", "generate", "e2e", "tools"}
	lists := regexp.MustCompile(`(?m)^\w+_steps=\(([^)]+)\)|^ +skip_targets ".+" (.+)$`)
	for _, list := range lists.FindAllStringSubmatch(string(script), -1) {
		named = append(named, strings.Fields(list[1]+list[2])...)
	}

	testSections, _, _ := strings.Cut(string(makefile), "##@ Distribution")
	var targets []string
	for _, rule := range regexp.MustCompile(`(?m)^([a-z][a-z0-9-]*):.*## `).FindAllStringSubmatch(testSections, -1) {
		targets = append(targets, rule[1])
		if !slices.Contains(named, rule[1]) {
			t.Errorf(".ci/run neither runs nor skips `make %s`", rule[1])
		}
	}
	for _, name := range named {
		if !slices.Contains(targets, name) {
			t.Errorf("the Makefile has no test target %s", name)
		}
	}
}

// TestWorkflowRunsEveryStep checks that GitHub's parallel jobs run each step of .ci/run once, and the model checker.
func TestWorkflowRunsEveryStep(t *testing.T) {
	sortedWords := func(path, pattern string) []string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var words []string
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			words = append(words, strings.Fields(match[1])...)
		}
		return slices.Sorted(slices.Values(words))
	}
	steps := sortedWords("../../.ci/run", `(?m)^\w+_steps=\(([^)]+)\)`)
	jobs := sortedWords("../../.github/workflows/ci.yml", `(?m)^ +targets: (.+)$`)
	want := slices.Sorted(slices.Values(append(steps, "modelcheck")))
	if len(steps) == 0 || !slices.Equal(want, jobs) {
		t.Errorf("the workflow runs %v, but .ci/run runs %v", jobs, steps)
	}
}

// TestPrivilegedTestsExist catches a renamed test, which `make privileged` would silently leave out.
func TestPrivilegedTestsExist(t *testing.T) {
	sizetest.TrackSources(t)
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	list := regexp.MustCompile(`(?m)^PRIVILEGED_TESTS := (.+)$`).FindSubmatch(makefile)
	if list == nil {
		t.Fatal("the Makefile does not set PRIVILEGED_TESTS")
	}
	for name := range strings.SplitSeq(string(list[1]), "|") {
		grep := exec.Command("grep", "-rqF", "func Test"+name+"(", "../../cluster/test/e2e", "../../cluster/cli")
		if err := grep.Run(); err != nil {
			t.Errorf("found no Test%s in the packages of `make privileged`: %v", name, err)
		}
	}
}

// A step can fail without any failed test, and TEST_RESULTS may be a file that keeps nothing.
func TestFailedStepFailsTheGate(t *testing.T) {
	// The go command is asked for its version, for gotestsum, and for `build -o DIR/ ./scripts/testresults`.
	const goStub = `[ "$1" != build ] || { echo '#!/bin/sh' >"$3testresults"; chmod +x "$3testresults"; }`
	const makeStub = `[ "$1" != "$FAILING_STEP" ]`
	bin := t.TempDir()
	for name, script := range map[string]string{"go": goStub, "make": makeStub} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat("../../.ci/run"); err != nil { // so that the test cache notices a change
		t.Fatal(err)
	}

	for step, wantPass := range map[string]bool{"none": true, "tidy": false} {
		gate := exec.CommandContext(t.Context(), "../../.ci/run", "--check")
		gate.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "TEST_RESULTS=" + os.DevNull, "FAILING_STEP=" + step}
		out, err := gate.CombinedOutput()
		if passed := err == nil; passed != wantPass {
			t.Errorf("with the failing step %s, the gate passed: %v, want %v\n%s", step, passed, wantPass, out)
		}
	}
}

// TestMissingToolFailsOnlyOnGitHub runs a target whose tools cannot be installed, and that has no tests to run.
func TestMissingToolFailsOnlyOnGitHub(t *testing.T) {
	sizetest.TrackSources(t)
	makeProgram := sizetest.Needs(t, "make")
	for _, target := range []string{"stack", "terraform", "kubernetes", "drills"} {
		for onGitHub, wantOutcome := range map[string]string{"": "skip", "true": "fail"} {
			results := filepath.Join(t.TempDir(), "results")
			cmd := exec.Command(makeProgram, "-C", "../..", target, "INSTALL=false", "GOTEST=true")
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GITHUB_ACTIONS=" + onGitHub, "TEST_RESULTS=" + results}
			out, err := cmd.CombinedOutput()
			if failed := err != nil; failed != (wantOutcome == "fail") {
				t.Errorf("GITHUB_ACTIONS=%s make %s: got error %v, want a %s:\n%s", onGitHub, target, err, wantOutcome, out)
			}

			recorded, err := os.ReadFile(results)
			if err != nil {
				t.Fatal(err)
			}
			if outcome, _, _ := strings.Cut(string(recorded), "\t"); outcome != wantOutcome {
				t.Errorf("GITHUB_ACTIONS=%s make %s recorded %q, want a %s", onGitHub, target, recorded, wantOutcome)
			}
		}
	}
}

func TestShellSettingsDoNotReachTests(t *testing.T) {
	sizetest.TrackSources(t)
	for _, tt := range []struct{ name, value, want string }{
		{"AWS_PROFILE", "production", ""},
		{"AWS_CONFIG_FILE", "config", os.DevNull},
		{"MERIDIAN_ENDPOINT", "http://127.0.0.1:4566", ""},
		{"MERIDIAN_TEST_SEED", "7", "7"},
		{"HTTPS_PROXY", "http://127.0.0.1:1", "http://127.0.0.1:1"}, // for the go command
		{"no_proxy", "internal", "internal,localhost,.localhost,127.0.0.1,::1,.invalid"},
		{"no_proxy", "*", "*"},
	} {
		cmd := exec.Command("../testenv.sh", "sh", "-c", `printf %s "$`+tt.name+`"`)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), tt.name + "=" + tt.value}
		got, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != tt.want {
			t.Errorf("%s=%s reaches the tests as %q, want %q", tt.name, tt.value, got, tt.want)
		}
	}
}
