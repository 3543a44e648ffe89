package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// sampleModule has a package for each way in which `go test` can end.
var sampleModule = map[string]string{
	"go.mod": "module sample\ngo 1.26\n",
	"good/good_test.go": `package good
import "testing"
func TestPass(t *testing.T) { t.Log("noise") }
func TestSkip(t *testing.T) {
	t.Run("sub", func(t *testing.T) { t.Parallel(); t.Log("noise"); t.Skip("needs a tool") })
}`,
	"bad/bad_test.go": `package bad
import "testing"
func TestPass(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Log("noise") }) }
func TestFail(t *testing.T) { t.Error("wrong result") }
func TestCrash(t *testing.T) { go panic("in the background"); select {} }`,
	"broken/broken_test.go": "package broken\nvar _ = missingName",
}

func TestRecord(t *testing.T) {
	dir := t.TempDir()
	for name, text := range sampleModule {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	events, _ := exec.CommandContext(t.Context(), "go", "-C", dir, "test", "-vet=off", "-json", "./...").Output() // fails
	var out, results strings.Builder
	if err := record(bytes.NewReader(events), &out, &results); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"ok  \tsample/good\t", "wrong result", "--- FAIL: TestFail", "panic: in the background", "FAIL\tsample/bad\t",
		"undefined: missingName", "FAIL\tsample/broken [build failed]",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
	for _, unwanted := range []string{"noise", "=== RUN", "PASS"} {
		if strings.Contains(out.String(), unwanted) {
			t.Errorf("the output contains %q:\n%s", unwanted, &out)
		}
	}
	for _, want := range []string{
		"pass\tsample/good: TestPass\t\n", "skip\tsample/good: TestSkip/sub\tneeds a tool\n", "fail\tsample/bad: TestFail\t\n",
	} {
		if !strings.Contains(results.String(), want) {
			t.Errorf("the results lack %q:\n%s", want, &results)
		}
	}
}

func TestFailureOfGoTestIsAnError(t *testing.T) {
	t.Chdir(t.TempDir())
	err := run([]string{"test", "./missing"}, "results")
	if err == nil || !strings.Contains(err.Error(), "go test: exit status") {
		t.Errorf("testing a missing package: %v", err)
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
2 passed, 1 failed, 3 skipped
`
	var out strings.Builder
	if err := summarize(strings.NewReader(results), &out); err != nil {
		t.Fatal(err)
	}
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}
