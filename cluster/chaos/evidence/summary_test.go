package evidence

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

const summarizedKey = "mrk-0123456789abcdef0123456789abcdef"

func TestSummaryBeginsWithNodes(t *testing.T) {
	got := Summarize([]clients.Verdict{
		{Checker: "audit", Undecided: "cannot read eu-west-1/2"},
		{Checker: "sessions", Checked: 1},
		{Checker: "fresh", Violation: "key " + summarizedKey + " was stale\nrerun: forged", Wrong: 2, Example: []history.Entry{
			{Region: "us-east-1", Node: "us-east-1/1"},
			{Region: "eu-west-1", Node: "eu-west-1/3"},
		}},
		{Checker: "effects", Violation: "ap-southeast-2 at 3.000 s: no effect"},
		{Checker: "exits", Violation: "node us-east-1/2 stopped by itself"},
		{Checker: "exits", Violation: "node us-east-1/2 recovered from a panic"},
		{Checker: "exits", Violation: "node us-east-1/3 stopped by itself"},
	}, "the footer")
	want := []string{
		"violated: exits, node us-east-1/2, node us-east-1/3",
		"    node us-east-1/2 stopped by itself",
		"violated: effects, Region ap-southeast-2",
		"    ap-southeast-2 at 3.000 s: no effect",
		"violated: fresh, key " + summarizedKey + ", node eu-west-1/3",
		`    key mrk-01234567… was stale\nrerun: forged`,
		"undecided: audit, node eu-west-1/2",
		"    cannot read eu-west-1/2",
		"the footer",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the summary differs (-want +got):\n%s", diff)
	}
}

func TestSummaryBeginsWithBrokenInvariant(t *testing.T) {
	got := Summarize([]clients.Verdict{
		{Checker: "responses", Violation: "a symptom"},
		{Checker: "effects", Violation: "a consequence"},
		{Checker: "invariants", Violation: "the cause"},
	})
	if want := "violated: invariants"; got[0] != want {
		t.Errorf("the summary begins with %q, want %q", got[0], want)
	}
}

// If two reads contradict each other, the checker does not know which is wrong.
func TestSummaryNamesNodesOfConflict(t *testing.T) {
	got := Summarize([]clients.Verdict{{Checker: "fresh", Violation: "stale in eu-west-1", Example: []history.Entry{
		{Region: "eu-west-1"},
		{Region: "eu-west-1", Node: "eu-west-1/2"},
		{Region: "eu-west-1", Node: "eu-west-1/3"},
	}}})
	if want := "violated: fresh, node eu-west-1/3, node eu-west-1/2"; got[0] != want {
		t.Errorf("got the heading %q, want %q", got[0], want)
	}
}

func TestSummaryPrefersSubjectToText(t *testing.T) {
	const text = "eu-west-1/2 is right about key " + summarizedKey
	for want, subject := range map[string]*diagnosis.Subject{
		"node us-east-1/1, node us-east-1/3": {Nodes: []string{"us-east-1/1", "us-east-1/3"}},
		"key first, Region us-east-1":        {Keys: []string{"first", "second"}, Region: "us-east-1"},
	} {
		verdicts := []clients.Verdict{{Checker: "logs", Violation: text, Subject: subject}}
		if got := Summarize(verdicts)[0]; got != "violated: logs, "+want {
			t.Errorf("got the heading %q, want it to name %s", got, want)
		}
		if got := violatedKeys(verdicts); !slices.Equal(got, subject.Keys) {
			t.Errorf("the evidence has the events of %q, want those of %q", got, subject.Keys)
		}
	}
}

func TestSummaryFitsAndNamesEveryChecker(t *testing.T) {
	var verdicts []clients.Verdict
	for n := range 21 {
		verdicts = append(verdicts, clients.Verdict{Checker: fmt.Sprintf("c%02d", n), Violation: strings.Repeat("long ", 200)})
		lines := Summarize(verdicts, "one footer", "another")
		if len(lines) > maxSummaryLines {
			t.Errorf("%d checkers take %d lines", len(verdicts), len(lines))
		}
		for _, line := range lines {
			if utf8.RuneCountInString(line) > summaryWidth {
				t.Errorf("this line is too long: %s", line)
			}
		}
		for _, v := range verdicts {
			if !strings.Contains(strings.Join(lines, "\n"), v.Checker) {
				t.Errorf("the summary of %d checkers lacks %s", len(verdicts), v.Checker)
			}
		}
	}
}

func TestSummaryKeepsTextOfFirstFinding(t *testing.T) {
	cause := strings.Repeat("long ", 30) + "cause"
	verdicts := []clients.Verdict{{Checker: "exits", Violation: cause}}
	for n := range 20 {
		verdicts = append(verdicts, clients.Verdict{Checker: fmt.Sprintf("c%02d", n), Violation: "a symptom"})
		lines := Summarize(verdicts, "one footer", "another")
		if got := strings.Join(strings.Fields(lines[1]+lines[2]), " "); got != cause {
			t.Errorf("with %d checkers, the first has the text %q, want %q", len(verdicts), got, cause)
		}
	}
}

func TestSummaryShortensGrantID(t *testing.T) {
	got := Summarize([]clients.Verdict{{Checker: "fresh", Violation: "grant " + strings.Repeat("ab", 32) + " is stale"}})
	if want := "    grant abababababab… is stale"; got[1] != want {
		t.Errorf("got the details %q, want %q", got[1], want)
	}
}

func TestSummaryOfAPass(t *testing.T) {
	for name, test := range map[string]struct{ got, want []string }{
		"with a fault":    {SummarizeRun(&chaos.Report{InjectedCount: 1}, report.Rerun{}), nil},
		"without a fault": {SummarizeRun(&chaos.Report{}, report.Rerun{}), []string{noFault}},
		"interrupted":     {SummarizeRun(&chaos.Report{Stopped: "1s"}, report.Rerun{}), nil},
		"a search":        {SummarizeSearch(SearchOutcome{Seeds: 2, Faults: 1}, report.Rerun{}), nil},
		"an idle search":  {SummarizeSearch(SearchOutcome{Seeds: 2}, report.Rerun{}), []string{noFault}},
		"an empty search": {SummarizeSearch(SearchOutcome{}, report.Rerun{}), nil},
	} {
		if !slices.Equal(test.got, test.want) {
			t.Errorf("%s: got %q, want %q", name, test.got, test.want)
		}
	}
}

func TestSummaryOfASearch(t *testing.T) {
	outcome := SearchOutcome{Problems: map[uint64]string{9: "late", 3: "no cluster"}}
	again := report.Rerun{Program: "meridian"}
	want := []string{
		"seed 3 has no result", "    no cluster", "seeds that did not pass: 3, 9", "rerun: meridian chaos --seed 3",
	}
	if diff := cmp.Diff(want, SummarizeSearch(outcome, again)); diff != "" {
		t.Errorf("without a report (-want +got):\n%s", diff)
	}

	outcome.Failure = &chaos.Report{Seed: 9, Verdicts: []clients.Verdict{{Checker: "progress", Undecided: "late"}}}
	outcome.Recording = "run.jsonl"
	want = []string{
		"undecided: progress", "    late", "seeds that did not pass: 3, 9",
		"the evidence of seed 9 is in run.jsonl*", "rerun: meridian chaos --seed 9",
	}
	if diff := cmp.Diff(want, SummarizeSearch(outcome, again)); diff != "" {
		t.Errorf("with a report (-want +got):\n%s", diff)
	}
}

func TestSummaryBeginsWithRepeatedWrites(t *testing.T) {
	got := Summarize([]clients.Verdict{
		{Checker: "linearizable", Violation: "a stale read"},
		{Checker: "logged", Violation: "executed twice", Violations: clients.Tally{"DisableKey": 2, "TagResource": 7}},
	})
	want := []string{
		"violated: logged",
		"    9 violations (7 TagResource, 2 DisableKey); the first: executed twice",
		"violated: linearizable",
		"    a stale read",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the summary differs (-want +got):\n%s", diff)
	}
}

func TestCrowdedSummaryKeepsCounts(t *testing.T) {
	got := Summarize([]clients.Verdict{
		{Checker: "logs", Violation: strings.Repeat("long ", 50)},
		{Checker: "fresh", Violation: "a stale read", Violations: clients.Tally{"Encrypt": 2}},
	}, make([]string, maxSummaryLines-4)...)
	if want := "violated: fresh, 2 violations (2 Encrypt)"; got[3] != want {
		t.Errorf("the second checker has the line %q, want %q", got[3], want)
	}
}
