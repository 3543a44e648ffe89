package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// summarize prints the skipped tests grouped by reason, the failed tests, and the totals. results has the lines
// that [record] wrote: a test's outcome, name and reason for a skip, separated by tabs.
//
// Several steps of a CI job may report the same test. It counts as failed if it ever failed, and as skipped only
// if it never ran. Of several reasons for a skip, the last is shown. If any test failed, summarize returns
// [errTestsFailed].
func summarize(results io.Reader, out io.Writer) error {
	text, err := io.ReadAll(results)
	if err != nil {
		return err
	}
	passed := map[string]bool{}
	failed := map[string]bool{}
	skipped := map[string]string{} // name → reason
	for line := range strings.Lines(string(text)) {
		outcome, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		name, reason, _ := strings.Cut(rest, "\t")
		switch outcome {
		case "pass":
			passed[name] = true
		case "fail":
			failed[name] = true
		case "skip":
			skipped[name] = cmp.Or(reason, "no reason given")
		default:
			return fmt.Errorf("malformed result: %q", line)
		}
	}
	maps.DeleteFunc(skipped, func(name, _ string) bool { return passed[name] || failed[name] })
	maps.DeleteFunc(passed, func(name string, _ bool) bool { return failed[name] })

	byReason := map[string][]string{}
	for name, reason := range skipped {
		byReason[reason] = append(byReason[reason], name)
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		printList(out, "Skipped: "+reason, byReason[reason])
	}
	if len(failed) > 0 {
		printList(out, "Failed:", slices.Collect(maps.Keys(failed)))
	}
	_, err = fmt.Fprintf(out, "%d skipped\n%d passed, %d failed\n", len(skipped), len(passed), len(failed))
	if len(failed) > 0 {
		return errTestsFailed
	}
	return err
}

func printList(out io.Writer, heading string, names []string) {
	slices.Sort(names)
	fmt.Fprintf(out, "%s\n    %s\n", heading, strings.Join(names, "\n    "))
}
