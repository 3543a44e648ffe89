// Testlog runs `go test` for `make test` and for CI. By itself, `go test` reports packages in a fixed order, so one
// slow package silences it for minutes, and without -v it does not mention skipped tests.
//
//	testlog test ARGS...  runs `go test ARGS...`, shows its progress, and ends with the failures and the totals
//	testlog summary       lists what a whole CI run skipped and never ran, and fails if a test failed
//
// It reads two environment variables, which are optional for test:
//
//	TEST_RESULTS  the file of outcomes, to which test and scripts/skip.sh append
//	TEST_RERUN    the make command that reruns a failure, given TEST_PACKAGE and TEST_NAME
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// errTestsFailed needs no message, because the output already ends with the failures.
var errTestsFailed = errors.New("tests failed")

func main() {
	// Ctrl-C and Ctrl-\ also reach `go test` and the tests. Outlive them, to report what has failed so far, and the
	// goroutines that a test prints on SIGQUIT.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGQUIT)

	err := run(os.Args[1:], os.Getenv("TEST_RESULTS"), os.Stdout)
	if err == nil {
		return
	}
	if !errors.Is(err, errTestsFailed) {
		fmt.Fprintln(os.Stderr, "testlog:", err)
	}
	os.Exit(1)
}

func run(args []string, resultsPath string, out io.Writer) error {
	if len(args) == 0 || (args[0] == "summary" && resultsPath == "") {
		return errors.New("usage: testlog test ARGS..., or TEST_RESULTS=FILE testlog summary")
	}
	if resultsPath == "" {
		resultsPath = os.DevNull
	}
	results, err := os.OpenFile(resultsPath, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer results.Close()
	switch args[0] {
	case "test":
		return goTest(args[1:], out, results)
	case "summary":
		return summarize(results, out)
	}
	return fmt.Errorf("unknown command %q: use test or summary", args[0])
}

func goTest(args []string, out, results io.Writer) error {
	total, err := countPackages(args)
	if err != nil {
		return err
	}

	args = slices.DeleteFunc(args, func(arg string) bool { return arg == "-v" })
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	r := newRecorder(out, results, total)
	r.compiling = func() []string { return compiledBy(cmd.Process.Pid) }
	if err := r.record(events); err != nil {
		return err
	}
	err = cmd.Wait()
	r.printEnd(os.Getenv("TEST_RERUN"))
	if len(r.failures) > 0 {
		return errTestsFailed
	}
	if err != nil {
		return fmt.Errorf("go test: %w", err)
	}
	selectsTests := slices.Contains(args, "-run") && !slices.Contains(args, "-bench")
	if selectsTests && !r.matched {
		pattern := args[slices.Index(args, "-run")+1]
		return fmt.Errorf("no test matches %s: check the name and the package", pattern)
	}
	return nil
}

// countPackages returns the number of packages that the relative paths among the arguments of `go test` select.
func countPackages(args []string) (int, error) {
	patterns := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return !strings.HasPrefix(arg, "./") })
	cmd := exec.Command("go", append([]string{"list", "-e", "-find"}, patterns...)...)
	cmd.Stderr = os.Stderr
	list, err := cmd.Output()
	if err != nil {
		return 0, fmt.Errorf("go list: %w", err)
	}
	return strings.Count(string(list), "\n"), nil
}
