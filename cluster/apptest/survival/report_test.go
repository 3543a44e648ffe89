package survival

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// failedRun has survived some faults, and then failed in a silence.
func failedRun() testRun {
	return testRun{
		faults: firstRequestThrottled + ";0s error us-east-1 attempts fair count 1 for 1s;1s outage us-east-1 for 2s;" +
			"5s outage us-east-1 mode hang for 16s",
		skipped: "22s latency us-east-1 by 1s for 1s;23s kill us-east-1/1 for 1s",
		requests: "0 east throttled #a; 0.1 east ok #a; 0.2 east error #b; 0.3 east ok #b; 2 east down; 2.1 west ok; " +
			"6-21 east held @aws-sdk-go-v2; 21.1 west ok",
		generated: true,
		options:   Options{Plan: Plan{MaxOutage: 10 * time.Second, SurviveOutage: []string{east}, For: 15 * time.Second}},
		change: func(r *Report) {
			r.Reproduce = "meridian chaos -- app"
			fmt.Fprintln(&r.output, "done")
		},
	}
}

func TestText(t *testing.T) {
	const want = `
Output      done
Command     exited with code 0
Requests    8, of which 4 failed; no operation went more than 15.11 s without a success
Faults      4 of 6 ran
Retried     throttle, error
            outage of us-east-1 (errors): Decrypt moved to eu-west-1 in 0.11 s
Failed      outage of us-east-1 (silence)
Not tested  latency, killed node: the run ended first
            network isolation, network partition: did not fit --for or the cluster
Cause       outage of us-east-1 (silence), at 5.00 s
            failed: 1 Decrypt in us-east-1 (no response)
            waited up to 15.00 s for one response
            Decrypt stayed in us-east-1; at most 15.11 s without a success
Next        these outages can miss the start-up and rare calls; to test each call, use
            meridian explore --survive-outage us-east-1 --only outage,hang
Meridian    its own checkers found no violation
Reproduce   meridian chaos -- app

mistake: A request to a silent Region has no timeout within 15s
  Evidence  At 6.00 s, Decrypt went to us-east-1, and waited 15.00 s for a response.
  Fix       Set a timeout of a few seconds. In the SDK for Go, give each call a context with a deadline.

Your program failed: Decrypt went 15.11 s without a success, and --max-outage allows 10s. A request to a silent Region has no timeout within 15s. Not survived: outage of us-east-1 (silence).
`
	run := failedRun()
	if got := run.report(t).String(); got != want {
		t.Errorf("got:%s\nwant:%s", got, want)
	}
	run.options.Verbose = true
	if got := run.report(t).String(); !strings.HasSuffix(got, want) || !strings.Contains(got, "  1.00 s  outage us-east-1") {
		t.Errorf("with every fault:\n%s", got)
	}
	run.options = Options{}
	if got := run.report(t).String(); !strings.Contains(got, "Worst       outage of us-east-1 (silence)") {
		t.Errorf("after a pass:%s", got)
	}
}

func TestExcerpt(t *testing.T) {
	frames := func(frame string) string { return strings.Repeat(frame+"\n", 12) }
	var progress, noise strings.Builder
	for n := range 2 * keptLines {
		fmt.Fprintf(&progress, "order %d\n", n)
		fmt.Fprintf(&noise, "worker %d failed\n", n)
	}
	for name, c := range map[string]struct{ output, want string }{
		"Node.js": {"bad keyring\n" + frames("    at f (a.js:1:1)"), "bad keyring"},
		"Go": {
			"panic: bad key\n\ngoroutine 1 [running]:\n" + frames("main.handleError(0x1)\n\t/src/main.go:9 +0x1"),
			"panic: bad key",
		},
		"Python": {"Traceback:\n" + frames(`  File "a.py", line 1`) + "KeyError: 1", "Traceback:\n...\nKeyError: 1"},
		"in the middle": {
			progress.String() + "Error: bad key\n  errorCode: 7\n" + progress.String(),
			"...\nError: bad key\n...\norder 996\norder 997\norder 998\norder 999",
		},
		"indented": {"  - Error: bad key\na\nb\nc\nd\ne\n", "  - Error: bad key\n...\nb\nc\nd\ne"},
		"before repeated ones": {
			"Error: bad key\n" + noise.String(),
			"Error: bad key\n...\nworker 996 failed\nworker 997 failed\nworker 998 failed\nworker 999 failed",
		},
	} {
		var output transcript
		fmt.Fprint(&output, c.output)
		if got := output.excerpt(true); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got := output.excerpt(false); strings.Contains(got, "Error: bad key") {
			t.Errorf("%s: after a success, got %q", name, got)
		}
		if len(output.lines()) > 2*keptLines {
			t.Errorf("%s: %d lines were kept", name, len(output.lines()))
		}
	}
}

func TestShrink(t *testing.T) {
	const faults = "0s latency us-east-1 by 1s for 1s;" + eastCloses + ";15s kill us-east-1/1 for 1s;17s roll eu-west-1"
	for want, needed := range map[string][]chaos.Kind{
		"--fault '" + eastCloses + "' -- app":                                             {chaos.Outage},
		"--fault '0s latency us-east-1 by 1s for 1s' --fault '17s roll eu-west-1' -- app": {chaos.Latency, chaos.Roll},
		"also fails without faults":                                                       nil,
	} {
		r := testRun{faults: faults, requests: "2 east closed", exit: 1}.report(t)
		r.shrink(&Options{Command: []string{"app"}, Note: t.Logf}, func(s chaos.Schedule) (*Report, error) {
			for _, kind := range needed {
				if !slices.ContainsFunc(s, func(f chaos.Fault) bool { return f.Kind == kind }) {
					return &Report{}, nil
				}
			}
			return &Report{failure: failure{text: "failed"}}, nil
		})
		if got := r.String(); !strings.Contains(got, "chaos "+want) && !strings.HasSuffix(r.Summary, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
		if len(needed) == 1 && r.Shrunk.Runs != 2 {
			t.Errorf("%d runs, although the deciding fault suffices", r.Shrunk.Runs)
		}
	}
}

func TestRerunsCanFailAsTheGeneratedFaultsDid(t *testing.T) {
	run := failedRun()
	run.requests += ";" + repeat(6, 20, "%d.5 west ok") // another client keeps the outage short
	o := run.report(t).forReruns(run.options)
	const want = "--for 23s --hang-limit 15s"
	if got := strings.Join(o.Flags, " "); got != want || o.For != 23*time.Second || o.MinLength != runDuration+runAfterFaults {
		t.Errorf("got %q and %v, want %q", got, o.For, want)
	}
}

func TestLanes(t *testing.T) {
	r := testRun{
		faults:   firstRequestThrottled + ";" + eastCloses,
		requests: "0 east ok; 1.1 east ok; 1.5 east closed; 1.6 west ok; 2.5 east closed #a",
		exit:     1,
	}.report(t)
	var got []string
	for _, lane := range append(r.faultLanes(), r.requestLanes(time.Second)...) {
		got = append(got, lane.Name)
		for _, bar := range lane.Intervals {
			got = append(got, fmt.Sprint(bar.From, " ", bar.Status))
		}
	}
	want := []string{
		"throttle in us-east-1", "0 ", "outage of us-east-1 (closed connections)", fmt.Sprint("1 ", report.Fail),
		"requests to eu-west-1 (green: succeeded, amber: some failed, red: all failed)", fmt.Sprint("1 ", report.Pass),
		"requests to us-east-1", fmt.Sprint("0 ", report.Pass), fmt.Sprint("1 ", report.Warn), fmt.Sprint("2 ", report.Fail),
	}
	if !slices.Equal(got, want) {
		t.Errorf("lanes %q, want %q", got, want)
	}
}

func TestHTML(t *testing.T) {
	run := failedRun()
	run.change = func(r *Report) {
		r.firstRequestAt = time.Now().Add(-2 * time.Second)
		r.Reproduce, r.Schedule = "the command", "the schedule"
		r.Load, r.Check = &command.Exit{Output: "the load's output"}, &command.Exit{Output: "the check's output"}
		r.Shrunk = &Shrunk{Faults: []string{"one line"}, Runs: 2, Problem: "time ran out"}
		r.Checkers = []clients.Verdict{{Checker: "settled", Checked: 1}}
		fmt.Fprint(&r.output, strings.Repeat("working\n", 2*keptLines+3))
	}
	var text strings.Builder
	if err := run.report(t).WriteHTML(&text); err != nil {
		t.Fatal(err)
	}
	page := html.UnescapeString(text.String())
	for _, want := range []string{
		"What was tested", "the run ended first", "Mistake: A request to a silent Region", "Timeline", "Last messages",
		"0 succeeded, 1 failed, such as Decrypt (no response)", "working | working", "Latency of each request",
		"This fault failed the program.", "[fault: outage us-east-1 for 2s]", "(3 lines omitted)", " s  working",
		"the load's output", "the check's output", "1 fault after 2 reruns, but time ran out", "the command",
		"the schedule", "Meridian: checkers",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestJUnitListsWhatWasNotTested(t *testing.T) {
	var text strings.Builder
	if err := failedRun().report(t).WriteJUnit(&text); err != nil {
		t.Fatal(err)
	}
	var suites struct {
		Cases []struct {
			Name    string    `xml:"name,attr"`
			Skipped *struct{} `xml:"skipped"`
			Failure *struct{} `xml:"failure"`
		} `xml:"testsuite>testcase"`
	}
	if err := xml.Unmarshal([]byte(text.String()), &suites); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range suites.Cases {
		if c.Skipped != nil || c.Failure != nil {
			got = append(got, c.Name)
		}
	}
	if want := []string{"program", "latency", "kill", "isolate", "cut"}; !slices.Equal(got, want) {
		t.Errorf("failed or skipped: %q, want %q", got, want)
	}
}

func TestFormatsKeepUserTextAsText(t *testing.T) {
	const hostile = "Z9<img>\x1b[2J"
	r := testRun{
		faults: eastCloses, requests: "2 east closed; 2.1 west not-found =" + eastARN + hostile, exit: 1,
		change: func(r *Report) { fmt.Fprintln(&r.output, hostile) },
	}.report(t)
	var page, suites strings.Builder
	if err := r.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	if err := r.WriteJUnit(&suites); err != nil {
		t.Fatalf("WriteJUnit: %v", err)
	}
	if err := xml.Unmarshal([]byte(suites.String()), new(struct{})); err != nil {
		t.Fatalf("the JUnit report is not valid XML: %v\n%s", err, &suites)
	}
	for want, text := range map[string]string{"failed the program": page.String(), `failures="1"`: suites.String()} {
		if !strings.Contains(text, want) || !strings.Contains(text, "Z9") || strings.Contains(text, "<img") {
			t.Errorf("want %q and escaped output in:\n%s", want, text)
		}
	}
	if strings.Contains(r.String()+page.String(), "\x1b") {
		t.Error("a report has a control character")
	}
}

func TestTextOfEachOutcome(t *testing.T) {
	const manyKinds = "2 east down A; 3 east down B; 3.1 east down B; 4 east down C; 5 east down D; 6 east down E"
	for want, run := range map[string]testRun{
		"Cause       no fault stands out":                   {exit: 1},
		"Met         outage of us-east-1 (errors)\n":        {exit: 1},
		"Service     exited with code 0 after SIGTERM":      {change: func(r *Report) { r.serviceStopped = true }},
		"; 7 more were not observed\n":                      {change: func(r *Report) { r.Missed = 7 }},
		"the fault failed: full\n":                          {change: func(r *Report) { r.Faults[0].Error = "full" }},
		"Decrypt moved to eu-west-1 in 0.51 s; at most":     {},
		"at 1.00 s\n            failed: 2 B in us-east-1":   {requests: manyKinds},
		"failed: 1 D in us-east-1 (KMSInternalException)\n": {requests: manyKinds},
		"failed: 1 other kind\n":                            {requests: manyKinds},
		"no request met this fault\n":                       {requests: "0 east ok", options: Options{Verbose: true}},
		"1 request, none failed because of it; at most 2.00 s": {
			faults: "1s latency us-east-1 by 2s for 3s", requests: "2-4 east delayed",
		},
		"Worst       error": { // a failure matters more than a delay
			faults: "1s latency us-east-1 by 2s for 3s;6s error us-east-1 for 1s", requests: "2-4 east delayed; 6.5 east error",
		},
		"Requests    0, of which 0 failed\nMeridian": {faults: " ", requests: " "},
		"ran out of time": {change: func(r *Report) {
			r.Checkers = []clients.Verdict{{Checker: "logs", Undecided: "ran out of time"}}
		}},
		"Shrunk      1 fault after 2 reruns\n            one line\n": {change: func(r *Report) {
			r.Shrunk = &Shrunk{Faults: []string{"one line"}, Runs: 2}
		}},
		"Fix       Fall back after connection errors too. In boto3, catch": {
			faults:   "1s outage us-east-1 for 2s;5s outage us-east-1 mode refuse for 2s",
			requests: "2 east down; 2.1 west ok; 6 east closed @Botocore", exit: 1,
		},
		"Fix       Fall back after a timeout too.": {
			faults:   "1s outage us-east-1 for 2s;5s outage us-east-1 mode hang for 9s",
			requests: "2 east down; 2.1 west ok; 6-7 east held", exit: 1,
		},
		"gave up 1 call\n":            {requests: "2 east down #a"},
		"they have no invocation IDs": {requests: "2 east down; 3 east ok"},
		"check --seed-file too":       {faults: firstRequestThrottled, requests: "0 east throttled; 0.1 west not-found", exit: 1},
		"Fix       Retry for longer":  {faults: "1s error us-east-1 for 5s", requests: "2 east error; 2.5 east error", exit: 1},
	} {
		run.faults = cmp.Or(run.faults, eastFails)
		run.requests = cmp.Or(run.requests, "2 east down; 2.5 west ok")
		r := run.report(t)
		r.Reproduce = "again"
		if got := r.String(); !strings.Contains(got, want) || strings.Contains(got, "again\n") == (r.Verdict == Passed) {
			t.Errorf("want %q, and a command to reproduce all but a pass, in:%s", want, got)
		}
		if r.Mistakes == nil || r.Coverage == nil {
			t.Errorf("%s: a list would be null in JSON", want)
		}
	}
}

func TestFormatsShowTheVerdict(t *testing.T) {
	for want, change := range map[string]func(*Report){
		"pass|":                func(*Report) {},
		"fail|failure program": func(r *Report) { r.Exit.Code = 1 },
		"warn|error program":   func(r *Report) { r.Problem = interrupted },
		"warn|error program skipped 1. " + eastFails[3:]: func(r *Report) { r.Faults[0].Error = "full" },
		"pass|skipped idle skipped slow": func(r *Report) {
			r.Checkers = []clients.Verdict{{Checker: "idle"}, {Checker: "slow", Checked: 1, Undecided: "x"}, {Checker: "ok", Checked: 1}}
		},
		"fail|skipped program failure logs": func(r *Report) {
			r.Checkers = []clients.Verdict{{Checker: "logs", Checked: 1, Violation: "x"}}
		},
	} {
		r := testRun{faults: eastFails, requests: "2 east down; 2.5 west ok", change: change}.report(t)
		var text strings.Builder
		if err := r.WriteJUnit(&text); err != nil {
			t.Fatal(err)
		}
		var cases []string
		unusual := regexp.MustCompile(`<testcase [^>]* name="([^"]*)"[^>]*>\s*<(failure|error|skipped)`)
		for _, match := range unusual.FindAllStringSubmatch(text.String(), -1) {
			cases = append(cases, match[2]+" "+match[1])
		}
		status := map[report.Status]string{report.Pass: "pass", report.Warn: "warn", report.Fail: "fail"}[r.status()]
		if got := status + "|" + strings.Join(cases, " "); got != want || !strings.Contains(text.String(), "Requests  ") {
			t.Errorf("got %q, want %q, in:\n%s", got, want, &text)
		}
	}
}

func TestTranscriptLines(t *testing.T) {
	var output transcript
	for _, piece := range []string{"one\r\n\n  \nt", "wo \xff\n", strings.Repeat("x", 2*maxLineBytes)} {
		fmt.Fprint(&output, piece)
	}
	var got []string
	for _, l := range output.lines() {
		got = append(got, l.text)
	}
	if want := []string{"one", "two \uFFFD", strings.Repeat("x", maxLineBytes)}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestShrinkReportsWhyItStopped(t *testing.T) {
	for want, rerun := range map[string]func(chaos.Schedule) (*Report, error){
		"2 faults after 4 reruns, but the failure did not recur":  func(chaos.Schedule) (*Report, error) { return &Report{}, nil },
		"after 1 rerun, but a rerun could not be completed: full": func(chaos.Schedule) (*Report, error) { return nil, errors.New("full") },
		"after 1 rerun, but the search was interrupted": func(chaos.Schedule) (*Report, error) {
			return &Report{Problem: interrupted}, nil
		},
	} {
		r := testRun{faults: firstRequestThrottled + ";" + eastFails, requests: "2 east down", exit: 1}.report(t)
		slices.Reverse(r.Faults) // as if the first had begun late
		r.shrink(&Options{Note: func(string, ...any) {}}, rerun)
		if got := r.Shrunk.text(); !strings.Contains(got, want) || !strings.HasSuffix(got, firstRequestThrottled+"\n"+eastFails) {
			t.Errorf("want %q and the faults in order, got:\n%s", want, got)
		}
	}
}
