package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/meridian-kms/meridian/"

// event is a line of `go test -json`; see `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string // empty for an event of the package itself
	Output  string
}

func (e event) name() string { return e.Package + ": " + e.Test }

// topLevel returns e with the name of the top-level test that it belongs to.
func (e event) topLevel() event {
	e.Test, _, _ = strings.Cut(e.Test, "/")
	return e
}

// logLine captures the first line of a message of t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// record writes a line to results for each test in the events of `go test -json args...`: its outcome, its name and
// the reason for a skip, separated by tabs. It prints to out the commands that rerun the failures. It fails if -run
// selected no test, as after a renaming, or one that did not run.
func record(args []string, events io.Reader, results, out io.Writer) error {
	lastMessage := map[string]string{} // by test; for a skipped test, this is the reason
	hasFailure := map[string]bool{}    // by package
	ranNothing := map[string]bool{}    // by package
	matched := false
	var passed, skipped []event
	for in := json.NewDecoder(events); ; {
		var e event
		err := in.Decode(&e)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the events of go test: %w", err)
		}
		e.Package = strings.TrimPrefix(e.Package, module)
		name := e.name()

		reason := ""
		switch {
		case e.Action == "output":
			if message := logLine.FindStringSubmatch(e.Output); message != nil {
				lastMessage[name] = message[1]
			}
			if e.Test == "" && strings.Contains(e.Output, "[no tests to run]") {
				ranNothing[e.Package] = true
			}
			continue
		case e.Action == "pass" && e.Test == "":
			matched = matched || !ranNothing[e.Package]
			continue
		case e.Action == "pass":
			passed = append(passed, e)
		case e.Action == "skip" && e.Test != "":
			reason = lastMessage[name]
			skipped = append(skipped, e)
		case e.Action == "fail" && (e.Test != "" || !hasFailure[e.Package]):
			// A build error, crash or timeout counts as one failed test, without a name.
			hasFailure[e.Package] = true
			printRerun(out, e)
		default:
			continue
		}
		if _, err := fmt.Fprintf(results, "%s\t%s\t%s\n", e.Action, name, reason); err != nil {
			return err
		}
	}

	flag := slices.Index(args, "-run")
	if flag < 0 || slices.Contains(args, "-bench") || len(hasFailure) > 0 {
		return nil
	}
	if !matched {
		return errors.New("no test matches the pattern of -run: check the name and the package")
	}
	if os.Getenv("TEST_MAY_SKIP") != "" {
		return nil
	}
	var errs []error
	for _, e := range requiredSkips(args[flag+1], passed, skipped) {
		errs = append(errs, fmt.Errorf("%s did not run: %s", e.name(), lastMessage[e.name()]))
	}
	return errors.Join(errs...)
}

// requiredSkips returns the skipped tests that the pattern of -run asked for: those that it names, and the subtests of
// a test that ran none. A test may leave out some of its subtests, such as the long ones.
func requiredSkips(pattern string, passed, skipped []event) []event {
	hasSubtests := map[string]bool{}
	for _, e := range slices.Concat(passed, skipped) {
		hasSubtests[path.Dir(e.name())] = true
	}
	ran := map[string]bool{} // by top-level test
	for _, e := range passed {
		if !hasSubtests[e.name()] {
			ran[e.topLevel().name()] = true
		}
	}

	var required []event
	for _, e := range skipped {
		named := strings.Count(e.Test, "/") == strings.Count(pattern, "/")
		if named || !ran[e.topLevel().name()] {
			required = append(required, e)
		}
	}
	return required
}

// printRerun prints the command that reruns a failed top-level test or package.
func printRerun(out io.Writer, failure event) {
	command := os.Getenv("TEST_RERUN")
	if command == "" || strings.Contains(failure.Test, "/") {
		return
	}
	command += " TEST_PACKAGE=./" + failure.Package
	if failure.Test != "" {
		command += " TEST_NAME=" + failure.Test
	}
	fmt.Fprintln(out, "Rerun: "+command)
}
