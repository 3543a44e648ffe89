// Testlog records the outcome of every test in a CI run, so that the run can end with a list of what
// it skipped. Without -v, `go test` does not mention skipped tests.
//
//	testlog test ARGS...  runs `go test ARGS...`, prints its output as without -v, and records the outcomes
//	testlog summary       lists what was skipped and never run, and counts the outcomes
//
// The environment variable TEST_RESULTS names the file of outcomes, to which scripts/skip.sh also appends.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
)

func main() {
	err := run(os.Args[1:], os.Getenv("TEST_RESULTS"))
	if err != nil {
		fmt.Fprintln(os.Stderr, "testlog:", err)
		os.Exit(1)
	}
}

func run(args []string, resultsPath string) error {
	if len(args) == 0 || resultsPath == "" {
		return errors.New("usage: TEST_RESULTS=FILE testlog test ARGS... | summary")
	}
	results, err := os.OpenFile(resultsPath, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer results.Close()
	switch args[0] {
	case "test":
		return goTest(args[1:], results)
	case "summary":
		return summarize(results, os.Stdout)
	}
	return fmt.Errorf("unknown command %q: use test or summary", args[0])
}

func goTest(args []string, results *os.File) error {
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
	if err := record(events, os.Stdout, results); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("go test: %w", err)
	}
	return nil
}
