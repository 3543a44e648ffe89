package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/sizetest"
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
func TestPass(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Log("noise") }) }
func TestFail(t *testing.T) { t.Error("wrong result") }
func TestCrash(t *testing.T) { go panic("in the background"); select {} }`,
	"broken/broken_test.go": "package broken\nvar _ = missingName",
}

func enterSampleModule(t *testing.T) {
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
	t.Chdir(dir)
}

func TestRecord(t *testing.T) {
	enterSampleModule(t)
	t.Setenv("TEST_RERUN", "make test")
	var out, results strings.Builder
	if err := goTest([]string{"-vet=off", "./..."}, &out, &results); !errors.Is(err, errTestsFailed) {
		t.Errorf("got %v, want %v", err, errTestsFailed)
	}
	for _, want := range []string{
		"ok  \tsample/good\t", "wrong result", "--- FAIL: TestFail", "panic: in the background", "FAIL\tsample/bad\t",
		"undefined: missingName", "FAIL\tsample/broken [build failed]",
		"[1 of 3, ", "[3 of 3, ",
		"Failed: sample/bad TestFail\n    bad_test.go:4: wrong result\n",
		"Rerun:  make test TEST_PACKAGE=./sample/bad TEST_NAME=TestFail\n",
		"Rerun:  make test TEST_PACKAGE=./sample/broken\n",
		"Failed: sample/bad\n    panic: in the background\n",
		"\n4 passed, 3 failed, 1 skipped\n",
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

func TestTimeoutIsListedAfterAnotherFailure(t *testing.T) {
	const events = `{"Action": "run", "Package": "p", "Test": "TestFail"}
{"Action": "output", "Package": "p", "Test": "TestFail", "Output": "wrong result\n"}
{"Action": "fail", "Package": "p", "Test": "TestFail"}
{"Action": "run", "Package": "p", "Test": "TestHang"}
{"Action": "output", "Package": "p", "Test": "TestHang", "Output": "panic: test timed out after 1s\n"}
{"Action": "output", "Package": "p", "Test": "TestHang", "Output": "\trunning tests:\n"}
{"Action": "output", "Package": "p", "Test": "TestHang", "Output": "\t\tTestHang (1s)\n"}
{"Action": "fail", "Package": "p"}
`
	var out strings.Builder
	r := newRecorder(&out, io.Discard, 1)
	r.compiling = func() []string { return nil }
	if err := r.record(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	r.printEnd("")

	const want = `
Failed: p TestFail
    wrong result

Failed: p
    panic: test timed out after 1s
    running tests:
    TestHang (1s)

0 passed, 2 failed, 0 skipped
`
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got:\n%swant it to end with:%s", &out, want)
	}
}

func TestSlowTestsAreCounted(t *testing.T) {
	sizetest.TrackSources(t)
	t.Setenv("MERIDIAN_TEST_SIZE", "quick")
	t.Chdir("testdata")
	var out strings.Builder
	if err := goTest([]string{"-vet=off", "./sizes"}, &out, io.Discard); err != nil {
		t.Fatal(err)
	}
	const want = "1 passed, 0 failed, 3 skipped\nLeft out as slow: 2. `make test ALL_TESTS=1` runs them too.\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got:\n%swant it to end with:\n%s", &out, want)
	}
}

func TestPatternMustMatchATest(t *testing.T) {
	enterSampleModule(t)
	for args, wantError := range map[string]bool{
		"-run Mistyped ./good":          true,
		"-run TestSkip/mistyped ./good": true,
		"-run TestSkip ./good ./bad":    false,
		"-run ^$ -bench . ./good":       false,
	} {
		err := goTest(strings.Fields("-vet=off "+args), io.Discard, io.Discard)
		if (err != nil) != wantError {
			t.Errorf("%s: got %v, want an error: %t", args, err, wantError)
		}
	}
}

func TestFailureOfGoTestIsAnError(t *testing.T) {
	err := run([]string{"test", "-count=many"}, "", io.Discard)
	if err == nil || !strings.Contains(err.Error(), "go test: exit status") {
		t.Errorf("testing with an invalid flag: %v", err)
	}
}

func TestActivityIsReportedWhileNothingFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, goCommand := io.Pipe()
		go func() {
			defer goCommand.Close()
			time.Sleep(20 * time.Second)
			fmt.Fprintln(goCommand, `{"Action": "start", "Package": "slow"}`)
			fmt.Fprintln(goCommand, `{"Action": "output", "Package": "quick", "Output": "ok quick"}`)
			fmt.Fprintln(goCommand, `{"Action": "pass", "Package": "quick"}`)
			time.Sleep(40 * time.Second)
		}()

		var out strings.Builder
		r := newRecorder(&out, io.Discard, 3)
		r.compiling = func() []string { return []string{"big"} }
		if err := r.record(events); err != nil {
			t.Fatal(err)
		}
		const want = `[0 of 3, 15s] compiling big
[1 of 3, 20s] ok quick
[1 of 3, 35s] running slow for 15s; compiling big
[1 of 3, 50s] running slow for 30s; compiling big
`
		if out.String() != want {
			t.Errorf("got:\n%swant:\n%s", &out, want)
		}
	})
}

func TestCompiledBy(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	tool := exec.Command("yes") // blocks once the pipe is full
	tool.Env = []string{"TOOLEXEC_IMPORTPATH=" + module + "region [region.test]"}
	output, err := tool.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := tool.Start(); err != nil {
		t.Fatal(err)
	}
	defer tool.Wait()
	defer output.Close()
	if _, err := output.Read(make([]byte, 1)); err != nil { // the kernel has now set up its environment
		t.Fatal(err)
	}

	if got := compiledBy(os.Getpid()); !slices.Equal(got, []string{"region"}) {
		t.Errorf("got %q, want only region", got)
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
