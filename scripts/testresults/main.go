// Testresults keeps the outcomes of the tests of a CI run, whose steps run `go test` many times.
//
//	testresults record ARGS...  reads the output of `go test -json ARGS...`, and records each test's outcome
//	testresults summary         lists what the run skipped and never ran, and fails if a test failed
//
// It reads these environment variables, which are optional for record:
//
//	TEST_RESULTS   the file of outcomes, to which record and scripts/skip.sh append
//	TEST_RERUN     the make command that reruns a failure, given TEST_PACKAGE and TEST_NAME
//	TEST_MAY_SKIP  lets a test be skipped although -run names it
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
)

// errTestsFailed needs no message, because the output already ends with the failures.
var errTestsFailed = errors.New("tests failed")

func main() {
	err := run(os.Args[1:], os.Getenv("TEST_RESULTS"))
	if err == nil {
		return
	}
	if !errors.Is(err, errTestsFailed) {
		fmt.Fprintln(os.Stderr, "testresults:", err)
	}
	os.Exit(1)
}

func run(args []string, resultsPath string) error {
	results, err := os.OpenFile(cmp.Or(resultsPath, os.DevNull), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer results.Close()
	switch {
	case len(args) > 0 && args[0] == "record":
		return record(args[1:], os.Stdin, results, os.Stdout)
	case len(args) == 1 && args[0] == "summary" && resultsPath != "":
		return summarize(results, os.Stdout)
	}
	return errors.New("usage: testresults record ARGS..., or TEST_RESULTS=FILE testresults summary")
}
