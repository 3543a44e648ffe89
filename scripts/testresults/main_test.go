package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// sampleModule has a package for each way in which `go test` can end.
var sampleModule = map[string]string{
	"go.mod": "module " + module + "sample\ngo 1.26\n",
	"good/good_test.go": `package good
import "testing"
func TestPass(t *testing.T) { t.Log("noise") }
func TestSkip(t *testing.T) {
	t.Run("sub", func(t *testing.T) { t.Parallel(); t.Log("noise"); t.Skip("needs a tool") })
}`,
	"bad/bad_test.go": `package bad
import "testing"
func TestFail(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Error("wrong result") }) }`,
	"crash/crash_test.go": `package crash
import "testing"
func TestCrash(t *testing.T) { go panic("in the background"); select {} }`,
	"broken/broken_test.go": "package broken\nvar _ = missingName",
}

// TestGotestScript runs scripts/gotest.sh, which calls this command.
func TestGotestScript(t *testing.T) {
	sizetest.Slow(t)
	sizetest.TrackSources(t)
	script, err := filepath.Abs("../gotest.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range sampleModule {
		path := filepath.Join(dir, name)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}

	for _, tt := range []struct {
		args    string
		passes  bool
		results []string
		output  []string
	}{
		{
			"./good", true,
			[]string{"pass\tsample/good: TestPass\t", "pass\tsample/good: TestSkip\t", "skip\tsample/good: TestSkip/sub\tneeds a tool"},
			[]string{"DONE 3 tests, 1 skipped"},
		},
		{
			"./bad", false,
			[]string{"fail\tsample/bad: TestFail\t", "fail\tsample/bad: TestFail/sub\t"},
			[]string{"wrong result", "Rerun: make test TEST_PACKAGE=./sample/bad TEST_NAME=TestFail\n"},
		},
		{"./crash", false, []string{"fail\tsample/crash: \t"}, []string{"in the background", "TEST_PACKAGE=./sample/crash\n"}},
		{"./broken", false, []string{"fail\tsample/broken: \t"}, []string{"missingName"}},
		{"-run TestRenamed ./good", false, nil, []string{"no test matches"}},
		{
			"-run TestSkip ./good", false,
			[]string{"pass\tsample/good: TestSkip\t", "skip\tsample/good: TestSkip/sub\tneeds a tool"},
			[]string{"sample/good: TestSkip/sub did not run: needs a tool"},
		},
		{"-v -run TestPass ./good", true, []string{"pass\tsample/good: TestPass\t"}, []string{"noise"}},
		{"-count=many ./good", false, nil, []string{"invalid value"}},
	} {
		results := filepath.Join(t.TempDir(), "results")
		cmd := exec.Command(script, append([]string{"-vet=off"}, strings.Fields(tt.args)...)...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "TEST_RESULTS="+results, "TEST_RERUN=make test", "TEST_MAY_SKIP=")
		out, err := cmd.CombinedOutput()
		if passed := err == nil; passed != tt.passes {
			t.Errorf("%s: passed is %v, want %v:\n%s", tt.args, passed, tt.passes, out)
		}
		for _, want := range tt.output {
			if !strings.Contains(string(out), want) {
				t.Errorf("%s: the output lacks %q:\n%s", tt.args, want, out)
			}
		}
		text, _ := os.ReadFile(results)
		var recorded []string
		for line := range strings.Lines(string(text)) {
			recorded = append(recorded, strings.TrimSuffix(line, "\n"))
		}
		slices.Sort(recorded)
		if diff := cmp.Diff(tt.results, recorded); diff != "" {
			t.Errorf("%s: results (-want +got):\n%s", tt.args, diff)
		}
	}
}

func TestNamedTestMustRun(t *testing.T) {
	for _, tt := range []struct {
		name     string
		args     string
		maySkip  string
		outcomes []string
		wantErr  string
	}{
		{name: "no pattern", args: "./a", outcomes: []string{"skip TestA"}},
		{name: "named", args: "-run Test", outcomes: []string{"pass TestA", "skip TestB"}, wantErr: "a: TestB did not run"},
		{name: "whole gate", args: "-run TestA", maySkip: "1", outcomes: []string{"skip TestA"}},
		{name: "some subtests", args: "-run TestA", outcomes: []string{"pass TestA/1", "skip TestA/2", "pass TestA"}},
		{
			name: "no subtest", args: "-run Test",
			outcomes: []string{"skip TestA/1/1", "pass TestA/1", "pass TestA", "pass TestB"},
			wantErr:  "a: TestA/1/1 did not run",
		},
		{
			name: "named subtest", args: "-run TestA/slow",
			outcomes: []string{"pass TestA/1-slow", "skip TestA/2-slow", "pass TestA"},
			wantErr:  "a: TestA/2-slow did not run",
		},
		{
			name: "test beside a named subtest", args: "-run TestA|TestB/slow",
			outcomes: []string{"skip TestA", "pass TestB/slow", "pass TestB"},
			wantErr:  "a: TestA did not run",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv("TEST_MAY_SKIP", tt.maySkip)
			var events bytes.Buffer
			for _, outcome := range append(tt.outcomes, "pass") {
				action, test, _ := strings.Cut(outcome, " ")
				fmt.Fprintf(&events, `{"Action": %q, "Package": "a", "Test": %q}`, action, test)
			}

			err := record(strings.Fields(tt.args), &events, io.Discard, io.Discard)
			if (err != nil) != (tt.wantErr != "") || !strings.Contains(fmt.Sprint(err), tt.wantErr) {
				t.Errorf("got error %v, want %q", err, tt.wantErr)
			}
		})
	}
}

func TestSummarize(t *testing.T) {
	results := strings.Join([]string{
		"skip\ta: TestRunLater\tslow",
		"pass\ta: TestRunEarlier\t",
		"pass\ta: TestFailsOnce\t",
		"skip\ta: TestNever\tslow",
		"skip\ta: TestSilent\t",
		"pass\ta: TestRunLater\t",
		"skip\ta: TestRunEarlier\tslow",
		"fail\ta: TestFailsOnce\t",
		"skip\tmake container\tneeds root",
		"skip\ta: TestNever\tneeds root",
	}, "\n")
	const want = `Skipped: needs root
    a: TestNever
    make container
Skipped: no reason given
    a: TestSilent
Failed:
    a: TestFailsOnce
3 skipped
2 passed, 1 failed
`
	var out strings.Builder
	if err := summarize(strings.NewReader(results), &out); !errors.Is(err, errTestsFailed) {
		t.Errorf("got %v, want %v", err, errTestsFailed)
	}
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}

	if err := summarize(strings.NewReader("pass\ta: TestOne\t\nskip\ta: TestTwo\tslow\n"), io.Discard); err != nil {
		t.Errorf("summarizing a run without failures: %v", err)
	}
}
