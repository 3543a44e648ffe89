package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestGateRunsEveryStep checks that .ci/run runs exactly the targets that the Makefile lists as its steps.
func TestGateRunsEveryStep(t *testing.T) {
	_, sections, _ := strings.Cut(readFile(t, "Makefile"), "##@ Other steps")
	sections, _, _ = strings.Cut(sections, "##@ Benchmarks")
	targets := append(sortedWords(sections, `(?m)^([a-z-]+):.*## `), "test", "lint")
	targets = slices.DeleteFunc(targets, func(name string) bool { return name == "precompile" })
	slices.Sort(targets)
	if diff := cmp.Diff(targets, gateSteps(t)); diff != "" {
		t.Errorf("the steps of .ci/run (-Makefile +.ci/run):\n%s", diff)
	}
}

// TestWorkflowRunsEveryStep checks that GitHub's parallel jobs run each step of .ci/run once.
func TestWorkflowRunsEveryStep(t *testing.T) {
	jobs := sortedWords(readFile(t, ".github/workflows/ci.yml"), `(?m)^ +targets: (.+)$`)
	if steps := gateSteps(t); len(steps) == 0 || !slices.Equal(steps, jobs) {
		t.Errorf("the workflow runs %v, but .ci/run runs %v", jobs, steps)
	}
}

// TestCitedTargetsExist checks the make commands in the pages, and in the messages and comments of the code.
func TestCitedTargetsExist(t *testing.T) {
	sizetest.TrackSources(t)
	grep := exec.Command(sizetest.Needs(t, "git"), "-C", "../..", "grep", "-IoE", "`make [a-z][a-z0-9-]*( PART=[a-z]+)?",
		"--", ":!CHANGELOG.md", ":!cluster/test/released/testdata")
	out, err := grep.Output()
	if err != nil {
		t.Skipf("needs a Git clone: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		file, command, _ := strings.Cut(strings.TrimSpace(line), ":`")
		if !makeCommandExists(t, command) {
			t.Errorf("%s cites %q, which does not exist", file, command)
		}
	}
}

// makeCommandExists reports whether a command such as "make soak PART=fuzz" names a target, and a part of the soak.
func makeCommandExists(t *testing.T, command string) bool {
	t.Helper()
	target, part, hasPart := strings.Cut(strings.TrimPrefix(command, "make "), " PART=")
	if hasPart && !strings.Contains(readFile(t, "scripts/soak.sh"), "\npart_"+part+"()") {
		return false
	}
	return strings.Contains(readFile(t, "Makefile"), "\n"+target+": ")
}

func gateSteps(t *testing.T) []string {
	return sortedWords(readFile(t, ".ci/run"), `(?m)^\w+_steps=\(([^)]+)\)`)
}

// sortedWords returns the words that the first group of a pattern matches in text.
func sortedWords(text, pattern string) []string {
	var words []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		words = append(words, strings.Fields(match[1])...)
	}
	return slices.Sorted(slices.Values(words))
}

// readFile returns a file of the project.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestPrivilegedTestsExist catches a renamed test, which `make privileged` would silently leave out.
func TestPrivilegedTestsExist(t *testing.T) {
	sizetest.TrackSources(t)
	list := regexp.MustCompile(`(?m)^PRIVILEGED_TESTS := (.+)$`).FindStringSubmatch(readFile(t, "Makefile"))
	if list == nil {
		t.Fatal("the Makefile does not set PRIVILEGED_TESTS")
	}
	for name := range strings.SplitSeq(list[1], "|") {
		grep := exec.Command("grep", "-rqF", "func Test"+name+"(", "../../cluster/test/e2e", "../../cluster/cli")
		if err := grep.Run(); err != nil {
			t.Errorf("found no Test%s in the packages of `make privileged`: %v", name, err)
		}
	}
}

// A step can fail without any failed test, and TEST_RESULTS may be a file that keeps nothing.
func TestFailedStepFailsTheGate(t *testing.T) {
	// The go command is asked for its version, for gotestsum, and for `build -o DIR/ ./scripts/testresults`.
	const goStub = `[ "$1 $2" != "build -o" ] || { echo '#!/bin/sh' >"$3testresults"; chmod +x "$3testresults"; }`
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

	for step, wantPass := range map[string]bool{"none": true, "lint": false} {
		gate := exec.CommandContext(t.Context(), "../../.ci/run", "--check")
		gate.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "TEST_RESULTS=" + os.DevNull, "FAILING_STEP=" + step}
		out, err := gate.CombinedOutput()
		if passed := err == nil; passed != wantPass {
			t.Errorf("with the failing step %s, the gate passed: %v, want %v\n%s", step, passed, wantPass, out)
		}
	}
}

// TestOnlyTheWholeGateMaySkip runs a target that finds no browser. Its prerequisites count as up to date.
func TestOnlyTheWholeGateMaySkip(t *testing.T) {
	sizetest.TrackSources(t)
	makeProgram := sizetest.Needs(t, "make")
	for maySkip, wantOutcome := range map[string]string{"": "fail", "1": "skip"} {
		results := filepath.Join(t.TempDir(), "results")
		cmd := exec.Command(makeProgram, "-C", "../..", "-o", "build", "-o", "site", "browser", "AXE=.", "INSTALL=false", "GOTEST=true")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "TEST_MAY_SKIP=" + maySkip, "TEST_RESULTS=" + results}
		out, err := cmd.CombinedOutput()
		if failed := err != nil; failed != (wantOutcome == "fail") {
			t.Errorf("TEST_MAY_SKIP=%s: got error %v, want a %s:\n%s", maySkip, err, wantOutcome, out)
		}

		recorded, err := os.ReadFile(results)
		if err != nil {
			t.Fatal(err)
		}
		if outcome, _, _ := strings.Cut(string(recorded), "\t"); outcome != wantOutcome {
			t.Errorf("TEST_MAY_SKIP=%s: recorded %q, want a %s", maySkip, recorded, wantOutcome)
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
