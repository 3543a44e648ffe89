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
	"sync"
	"time"
)

const module = "github.com/meridian-kms/meridian/"

// event is a line of `go test -json`; see `go doc test2json`.
type event struct {
	Action  string
	Package string
	Test    string // empty for an event of the package itself
	Output  string

	Key   string // of an attribute; see testing.T.Attr
	Value string

	ImportPath  string // the package that build output is about
	FailedBuild string // the ImportPath whose build made this package fail
}

// logLine captures the first line of a message of t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// packageLog holds what a package's tests have printed, until the package's outcome is known.
type packageLog struct {
	output      []event           // without the output of tests that passed or were skipped
	lastMessage map[string]string // by test; for a skipped test, this is the reason
	started     time.Time
	failed      []string        // top-level tests
	unfinished  map[string]bool // tests that have started, and have no outcome yet
	slow        map[string]bool // tests that sizetest.Slow has marked
}

// recorder follows one run of `go test -json`.
type recorder struct {
	out       io.Writer       // gets the progress, and what `go test` prints without -v
	results   io.Writer       // gets each test's outcome, name and reason for a skip, separated by tabs
	total     int             // packages
	compiling func() []string // returns the packages that are being compiled, if known
	started   time.Time

	mu          sync.Mutex
	running     map[string]*packageLog
	finished    int               // packages
	matched     bool              // a package has passed in which -run selected a test
	outcomes    map[string]int    // the number of tests, by action
	slow        int               // how many of the skipped tests are slow
	buildOutput map[string]string // by event.ImportPath
	failures    []failure
	silence     *time.Timer // fires after maxSilence without output
}

func newRecorder(out, results io.Writer, total int) *recorder {
	return &recorder{
		out:         out,
		results:     results,
		total:       total,
		started:     time.Now(),
		running:     map[string]*packageLog{},
		outcomes:    map[string]int{},
		buildOutput: map[string]string{},
	}
}

// record handles the events until they end.
func (r *recorder) record(events io.Reader) error {
	stop := r.reportActivity()
	defer stop()

	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := r.handle(line); err != nil {
			return err
		}
	}
}

func (r *recorder) handle(line []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	var e event
	if err := json.Unmarshal(line, &e); err != nil {
		fmt.Fprintf(r.out, "%s", line) // an error of the go command
		return nil
	}
	if e.Package == "" { // an event of the build
		r.buildOutput[e.ImportPath] += e.Output
		fmt.Fprint(r.out, e.Output)
		return nil
	}

	e.Package = strings.TrimPrefix(e.Package, module)
	if r.running[e.Package] == nil {
		r.running[e.Package] = &packageLog{
			lastMessage: map[string]string{},
			started:     time.Now(),
			unfinished:  map[string]bool{},
			slow:        map[string]bool{},
		}
	}
	log := r.running[e.Package]
	switch e.Action {
	case "run":
		log.unfinished[e.Test] = true
	case "attr":
		if e.Key == "size" {
			log.slow[e.Test] = e.Value == "slow"
		}
	case "output":
		log.add(e)
	case "pass", "fail", "skip":
		if e.Test == "" {
			return r.finishPackage(log, e)
		}
		return r.finishTest(log, e)
	}
	return nil
}

func (r *recorder) finishTest(log *packageLog, e event) error {
	r.outcomes[e.Action]++
	if e.Action == "skip" && log.slow[e.Test] {
		r.slow++
	}
	delete(log.unfinished, e.Test)
	if e.Action == "fail" && !strings.Contains(e.Test, "/") {
		log.failed = append(log.failed, e.Test)
	}
	_, err := io.WriteString(r.results, log.result(e))
	return err
}

// finishPackage prints the package's closing line, after all its remaining output if it failed.
func (r *recorder) finishPackage(log *packageLog, e event) error {
	delete(r.running, e.Package)
	r.finished++
	for i, printed := range log.output {
		if i == len(log.output)-1 {
			r.printProgress(strings.Replace(strings.TrimSpace(printed.Output), module, "", 1))
		} else if e.Action == "fail" {
			fmt.Fprint(r.out, printed.Output)
		}
	}
	if e.Action == "pass" && !strings.Contains(log.outputOf(""), "[no tests to run]") {
		r.matched = true
	}
	if e.Action != "fail" {
		return nil
	}

	var err error
	// A build error, crash or timeout counts as one failed test, without a name.
	if len(log.failed) == 0 || len(log.unfinished) > 0 {
		err = r.finishTest(log, e)
	}
	for _, test := range log.failed {
		output := r.buildOutput[e.FailedBuild] + log.outputOf(test)
		if test == "" {
			output = fromCrash(output)
		}
		r.failures = append(r.failures, failure{pkg: e.Package, test: test, output: output})
	}
	return err
}

// crashLine matches the first line that a test binary prints when it crashes, times out or gets SIGQUIT.
var crashLine = regexp.MustCompile(`(?m)^(panic|fatal error|SIGQUIT): `)

// fromCrash removes the output that precedes a crash, if there is one.
func fromCrash(output string) string {
	match := crashLine.FindStringIndex(output)
	if match == nil {
		return output
	}
	return output[match[0]:]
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

// outputOf returns the output of a test and its subtests, or all output if test is empty.
func (l *packageLog) outputOf(test string) string {
	var b strings.Builder
	for _, e := range l.output {
		parent, _, _ := strings.Cut(e.Test, "/")
		if test == "" || parent == test {
			b.WriteString(e.Output)
		}
	}
	return b.String()
}

func (l *packageLog) result(e event) string {
	reason := ""
	if e.Action == "skip" {
		reason = l.lastMessage[e.Test]
	}
	return fmt.Sprintf("%s\t%s: %s\t%s\n", e.Action, e.Package, e.Test, reason)
}
