package explore

import (
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/junit"
)

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if strings.TrimSpace(got) != strings.TrimSpace(want) {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func runOf(id string, call int, v Verdict) *Run {
	f := fault(id)
	return &Run{Fault: f, Kind: f.Kind, Call: call, Verdict: v, Detail: "Why.", Reproduce: "again"}
}

func TestTextOfAFinding(t *testing.T) {
	worst := runOf("stale-read:Sign", 7, RerunFails)
	worst.Calls = slices.Repeat([]Call{{Operation: "Sign", Key: "k", Region: "r", Status: 200}}, 16)
	worst.Calls[7].Faulted, worst.Calls[7].Error = true, "NotFoundException"
	worst.Exit = Exit{Code: 1, Output: "1\n2\n3\n\n4\n5\n"}
	worst.Rerun = &Exit{Code: 1, Output: "second try"}
	worst.Check = &Exit{Code: 1, Output: "bad record"}
	worst.StaleSeconds, worst.AlreadySeen = 0.25, true
	f := &Finding{
		Cause: Cause{Documentation: "page", Fix: "Retry.", OperatorAction: "Act."},
		Runs:  []*Run{worst, runOf("stale-read:Verify", 8, Leak)},
	}
	wantText(t, f.text(), `
  Result     Why.
  Calls      (1 earlier call)
`+strings.Repeat("             Sign k in r: ok\n", 6)+
		"             Sign k in r: NotFoundException  <- fault\n"+
		strings.Repeat("             Sign k in r: ok\n", 6)+`             (2 later calls)
  Error      NotFoundException
  Output     2
             3
             4
             5
  Rerun      second try
  Check      bad record
  Lag        AWS would have to lag by 0.250 s. It documents a few seconds, at times minutes.
             An earlier response already reflected the change, which makes this less likely.
  Operator   Act.
  AWS        page
  Fix        Retry.
  Reproduce  again
  Also       stale-read:Verify (leak)`)

	leak := runOf("lost-response:CreateGrant", 0, Leak)
	leak.Exit = Exit{Output: "the output of a success is left out"}
	leak.Rerun, leak.Check = &leak.Exit, &leak.Exit
	f = &Finding{Cause: Cause{Documentation: "page", Fix: "Retry."}, Runs: []*Run{leak}}
	wantText(t, f.text(), `
  Result     Why.
  AWS        page
  Fix        Retry.
  Reproduce  again`)
}

// describeJUnit returns the totals of a report's JUnit XML, and one line per test case.
func describeJUnit(t *testing.T, r *Report) string {
	t.Helper()
	var b strings.Builder
	must(t, r.WriteJUnit(&b))
	var parsed struct {
		Suite junit.Suite `xml:"testsuite"`
	}
	must(t, xml.Unmarshal([]byte(b.String()), &parsed))
	s := parsed.Suite
	var text strings.Builder
	text.WriteString(fmt.Sprintf("tests=%d failures=%d errors=%d skipped=%d", s.Tests, s.Failures, s.Errors, s.Skipped))
	for _, c := range s.Cases {
		text.WriteString("\n" + c.Name)
		for element, m := range map[string]*junit.Message{"failure": c.Failure, "error": c.Error, "skipped": c.Skipped} {
			if m != nil {
				text.WriteString(fmt.Sprintf(" <%s> %s", element, m.Message))
			}
		}
		if c.Output != "" {
			text.WriteString(" <system-out>")
		}
	}
	return text.String()
}

// mixedReport has runs of every class, and is incomplete.
func mixedReport() *Report {
	r := &Report{
		Problem: "the setup command exited with code 1", Output: "no table\n",
		Calls:    []Call{{Operation: "CreateKey", Region: "r", Status: 200}, {Operation: "Sign", Region: "r", Status: 200}},
		runNotes: []*Finding{{Verdict: Note, Cause: unreplicatedAlias}},
		Runs: []*Run{
			runOf("lost-response:CreateKey", 0, Note),
			runOf("lasting-error:CreateKey", 0, GaveUp),
			runOf("stale-read:Sign,after=CreateKey", 1, Passed),
			runOf("stale-read:Sign,after=CreateKey,repeat", 1, Failure),
			runOf("lasting-error:Sign", 1, Leak),
			runOf("outage:eu-west-1", -1, NotReached),
			runOf("lag", -1, Passed),
		},
	}
	r.ApplyKnown(Known{fault("lasting-error:Sign"): {Verdict: Leak}, fault("lag"): {Verdict: Hang}})
	return r
}

func TestTextReport(t *testing.T) {
	lines := strings.Split(mixedReport().String(), "\n")
	isField := func(line string) bool { return strings.HasPrefix(line, "  ") && !strings.HasPrefix(line, "  |") }
	wantText(t, strings.Join(slices.DeleteFunc(lines, isField), "\n"), `
failure: The effect of CreateKey is not visible yet

note: A replica lacks an alias of its primary

note: CreateKey takes effect, but its response is lost

not-reached: outage:eu-west-1: Why.
No longer a finding, so remove it from the --known file: lag
1 finding in 7 runs, apart from 1 accepted, but the setup command exited with code 1.
  | no table
Runs: 1 failure, 1 leak, 1 note, 1 gave-up, 2 passed, 1 not-reached. `+
		"Where it gave up, the command failed, which a lasting error or an outage allows. "+
		"The command is not idempotent, so it was not rerun after failures.")
}

func TestJUnitReport(t *testing.T) {
	wantText(t, describeJUnit(t, mixedReport()), `
tests=9 failures=1 errors=1 skipped=2
lost-response:CreateKey <system-out>
lasting-error:CreateKey <system-out>
stale-read:Sign,after=CreateKey
stale-read:Sign,after=CreateKey,repeat <failure> The effect of CreateKey is not visible yet
lasting-error:Sign <skipped> accepted finding: leak
outage:eu-west-1 <skipped> Why.
lag
A replica lacks an alias of its primary <system-out>
search <error> the setup command exited with code 1`)
}

func TestMatrixShowsTheWorstRunOfEachCall(t *testing.T) {
	table := mixedReport().matrix()
	var b strings.Builder
	for _, row := range table.Rows {
		fmt.Fprintln(&b, row[0].Text)
		for i, c := range row[1:] {
			if c.Text != "" {
				fmt.Fprintf(&b, "  %s: %s [%s] (%s)\n", table.Columns[i+1], c.Text, c.Status, c.Note)
			}
		}
	}
	wantText(t, b.String(), `
1. CreateKey
  lost-response: note [warn] ()
  lasting-error: gave-up [] ()
2. Sign
  stale-read: failure [fail] (after CreateKey, repeated, 2 runs)
  lasting-error: leak [warn] (accepted)
Other faults
  outage: not-reached [warn] (eu-west-1)
  lag: passed [pass] ()`)
}

func TestHTMLReport(t *testing.T) {
	const matrix = "<h2>Calls and faults</h2>"
	for _, c := range []struct {
		report *Report
		want   []string
	}{
		{mixedReport(), []string{
			`class="verdict fail"`, "Runs: 1 failure", "<pre>no table\n</pre>", matrix,
			`<details open=""><summary class="fail">failure: `, `<details><summary class="warn">note: `,
			"<dt>Result</dt><dd>Why.</dd>", "<pre>again</pre>",
		}},
		{&Report{Problem: "no call", Summary: "Inconclusive"}, []string{`class="verdict warn"`, "Inconclusive"}},
		{&Report{Runs: []*Run{runOf("lag", -1, Passed)}}, []string{`class="verdict pass"`, matrix}},
	} {
		var b strings.Builder
		must(t, c.report.WriteHTML(&b))
		_, page, _ := strings.Cut(b.String(), "<main>")
		for _, want := range c.want {
			if !strings.Contains(page, want) {
				t.Errorf("the page lacks %s: %s", want, page)
			}
		}
		if len(c.report.Runs) == 0 && strings.Contains(page, matrix) {
			t.Errorf("a search without runs has a table of runs: %s", page)
		}
	}
}

func TestSummary(t *testing.T) {
	passed, failure := runOf("lag", 0, Passed), runOf("primary-moved", 0, Failure)
	unreached := runOf("two-instances", 0, NotReached)
	for want, r := range map[string]*Report{
		"No findings in 1 run":                                   {Runs: []*Run{passed}},
		"Inconclusive: it broke":                                 {Problem: "it broke"},
		"No findings in 1 run, but it broke":                     {Problem: "it broke", Runs: []*Run{unreached}},
		"Inconclusive: 1 fault could not be injected, out of 2":  {Runs: []*Run{passed, unreached}},
		"1 finding in 2 runs, but 1 fault could not be injected": {Runs: []*Run{failure, unreached}},
	} {
		for range 2 { // the command calls Accept again with the --known file
			r.ApplyKnown(nil)
			wantText(t, r.Summary, want)
		}
	}
}

func TestAcceptedUnreachedFaultIsNotListed(t *testing.T) {
	r := &Report{Idempotent: true, Runs: []*Run{runOf("lag", 0, NotReached)}}
	r.ApplyKnown(Known{fault("lag"): {Verdict: NotReached}})
	if want := "\nNo findings in 1 run, apart from 1 accepted.\nRuns: 1 not-reached.\n"; r.String() != want {
		t.Errorf("got %q, want %q", r, want)
	}
}

func TestUpdateAcceptsOnlyFindings(t *testing.T) {
	known := Known{fault("lag"): {Hang, "fixed since"}, fault("lasting-error:Sign"): {Failure, "rare"}}
	_, lines, _ := strings.Cut(known.Updated(mixedReport()), "\n")
	wantText(t, lines, "stale-read:Sign,after=CreateKey,repeat failure\nlasting-error:Sign leak rare")
}

func TestFailedReadsAreOneStepOnlyIfAlike(t *testing.T) {
	read := func(id, after string, v Verdict) *Run {
		r := runOf(id, 0, v)
		r.readAfter = after
		return r
	}
	first := read("lasting-error:DescribeKey,region=us-east-1", "CreateKey", Leak)
	for other, want := range map[*Run]int{
		read("lasting-error:ListGrants,region=us-east-1", "CreateKey", Leak):   1,
		read("lasting-error:ListGrants,region=eu-west-1", "CreateKey", Leak):   2,
		read("lasting-error:ListGrants,region=us-east-1", "CreateGrant", Leak): 2,
		read("lasting-error:ListGrants,region=us-east-1", "CreateKey", Hang):   2,
	} {
		if got := len(group(group(nil, first), other)); got != want {
			t.Errorf("%+v: got %d findings, want %d", other, got, want)
		}
	}
}
