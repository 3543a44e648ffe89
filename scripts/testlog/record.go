package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// logLine captures the first line of a message of t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// packageLog holds what a package's tests have printed, until the package's outcome is known.
type packageLog struct {
	output      []event           // without the output of tests that passed or were skipped
	lastMessage map[string]string // by test; for a skipped test, this is the reason
}

// record reads the events of `go test -json`. It writes to out what `go test` prints without -v, and to
// results a line for each test, with its outcome, its name and the reason for a skip, separated by tabs.
func record(events io.Reader, out, results io.Writer) error {
	logs := map[string]*packageLog{}
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			fmt.Fprintf(out, "%s", line) // an error of the go command
			continue
		}
		if logs[e.Package] == nil {
			logs[e.Package] = &packageLog{lastMessage: map[string]string{}}
		}
		log := logs[e.Package]
		switch e.Action {
		case "build-output":
			fmt.Fprint(out, e.Output)
		case "output":
			log.add(e)
		case "pass", "fail", "skip":
			if e.Test == "" {
				log.print(out, e.Action == "fail")
			} else if _, err := io.WriteString(results, log.result(e)); err != nil {
				return err
			}
		}
	}
}

func (l *packageLog) add(e event) {
	if strings.HasPrefix(e.Output, "=== ") {
		return
	}
	// Discard a test's output at its closing line, not at its pass event. The panic of another goroutine
	// can be attributed to the test in between.
	if strings.HasPrefix(e.Output, "--- PASS: ") || strings.HasPrefix(e.Output, "--- SKIP: ") {
		l.output = slices.DeleteFunc(l.output, func(earlier event) bool { return earlier.Test == e.Test })
		return
	}
	if message := logLine.FindStringSubmatch(e.Output); message != nil {
		l.lastMessage[e.Test] = message[1]
	}
	l.output = append(l.output, e)
}

// print writes all remaining output of a failed package, and otherwise only the package's "ok" line.
func (l *packageLog) print(out io.Writer, failed bool) {
	for i, e := range l.output {
		if failed || i == len(l.output)-1 {
			fmt.Fprint(out, e.Output)
		}
	}
}

func (l *packageLog) result(e event) string {
	reason := ""
	if e.Action == "skip" {
		reason = l.lastMessage[e.Test]
	}
	return fmt.Sprintf("%s\t%s: %s\t%s\n", e.Action, strings.TrimPrefix(e.Package, module), e.Test, reason)
}
