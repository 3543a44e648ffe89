package checkreport

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

func checkPage(t *testing.T, h *history.History, want ...string) {
	t.Helper()
	var page strings.Builder
	if err := Check("run.jsonl", h, clients.All(h, clients.Options{})).Write(&page); err != nil {
		t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(page.String(), text) {
			t.Errorf("the page lacks %q", text)
		}
	}
	if rows := strings.Count(page.String(), "<tr>"); rows > maxRows+20 {
		t.Errorf("the page has %d rows", rows)
	}
}

func TestCheckShowsEveryRequest(t *testing.T) {
	created := history.Response{Key: "k", State: "Enabled", Material: "8f79"}
	checkPage(t, &history.History{
		Entries: []history.Entry{
			{Operation: "CreateKey", Region: "r", Start: 1, End: 2, Outcome: history.OK, Answer: created},
			{Operation: "ListKeys", Region: "r", Start: 5, End: 2e9, Outcome: history.OK, Level: "strong"},
		},
		Injected: []history.Entry{
			{Operation: "Sign", Region: "r", Start: 3, End: 4, Outcome: history.Fault, Code: "ThrottlingException", Injected: "throttle"},
		},
	}, "No violations", "1. CreateKey in r", "2. Sign in r: ThrottlingException", "3. ListKeys in r", "fault rule: throttle",
		"ListKeys (strong)", "The recording has 3 requests in 2.0 s. The checkers ignore 1 response from fault rules.",
		"<dd>run.jsonl</dd>", "Skipped: sessions, fresh, decrypts, converged, replicated.", "skipped: no request uses a ciphertext",
		"&#34;materialId&#34;: &#34;8f79", "&#34;materialId&#34;:&#34;8f79") // the table and the tooltip
}

func TestEmptyRecordingDoesNotPass(t *testing.T) {
	checkPage(t, &history.History{}, `class="verdict warn"`, "Nothing to check")
}

func TestLargeRecordingIsTruncated(t *testing.T) {
	h := &history.History{Marks: []history.Mark{{Text: "begun: kill r/leader (r/1)", At: 1e9}, {Text: "ended: kill r/leader", At: 2e9}}}
	for i := range int64(maxRows + 100) {
		h.Entries = append(h.Entries, history.Entry{Operation: "ListKeys", Start: i * 1e6, End: i*1e6 + 5e5, Outcome: history.OK})
	}
	checkPage(t, h, "the first 2000 of 2100", "succeeded (2100)", "kill r/leader (r/1): 1.00 s to 2.00 s", "No request failed.",
		"<h2>Marks</h2>", `ended: kill r/leader</th><td class=" n">2.000<`)
}

func TestManyFaultsAreGroupedByKind(t *testing.T) {
	var faults []Fault
	for i := range maxLanes {
		faults = append(faults, Fault{Text: "cut a " + strings.Repeat("b", i)})
	}
	if lanes := (Window{}).FaultLanes(faults); len(lanes) != maxLanes {
		t.Errorf("got %d lanes, want one per fault", len(lanes))
	}
	lanes := Window{}.FaultLanes(append(faults, Fault{Text: "kill a"}))
	if len(lanes) != 2 || lanes[0].Name != "cut" || len(lanes[0].Intervals) != maxLanes {
		t.Errorf("got %+v, want one lane per kind", lanes)
	}
}

func TestRates(t *testing.T) {
	entries := []*history.Entry{{Code: "A", End: 1.1e9}, {Code: "A", End: 1.2e9}, {Code: "B", End: 2e9}}
	want := []report.Series{
		{Name: "A", Points: []report.Point{{X: 0.25, Y: 4}, {X: 0.75}}},
		{Name: "B", Points: []report.Point{{X: 0.25}, {X: 0.75, Y: 2}}},
	}
	if got := (Window{1e9, 2e9}).rates(entries, errorName); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRareErrorsShareOneSeries(t *testing.T) {
	var entries []*history.Entry
	for code := range strings.FieldsSeq("G G A B C D E F") {
		entries = append(entries, &history.Entry{Code: code})
	}
	var got []string
	for _, s := range (Window{End: 2e9}).rates(entries, errorName) {
		got = append(got, fmt.Sprint(s.Name, " ", s.Points[0].Y)) // per second, in a bucket of half a second
	}
	if want := []string{"G 4", "A 2", "B 2", "C 2", "D 2", "other 4"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPlotsShowTheRequestsOfTheWindow(t *testing.T) {
	blocks := Window{Begin: 10, End: 20}.Plots([]history.Entry{
		{Region: "before", Start: 9, End: 11, Outcome: history.OK},
		{Region: "us-east-1", Start: 10, End: 12, Outcome: history.OK},
		{Region: "eu-west-1", Start: 11, End: 13, Outcome: history.Fault, Code: "NotFoundException"},
		{Region: "eu-west-1", Start: 12, End: 20, Outcome: history.Unknown},
	}, nil)
	var got []string
	for _, plot := range blocks[0].(report.Stack).Plots {
		for _, s := range plot.Series {
			got = append(got, plot.Y.Title+": "+s.Name)
		}
	}
	want := []string{
		"Latency of each request (ms, log scale): succeeded (1)",
		"Latency of each request (ms, log scale): rejected (1)",
		"Latency of each request (ms, log scale): outcome unknown (1)",
		"Errors per second, by code: NotFoundException",
		"Errors per second, by code: outcome unknown",
		"Successful requests per second, by Region: us-east-1",
	}
	if len(blocks) != 1 || !slices.Equal(got, want) {
		t.Errorf("got %d blocks with the series %q, want one with %q", len(blocks), got, want)
	}
}

func TestOverlappingFaultsEndAtTheirOwnMarks(t *testing.T) {
	got := faultsOf([]history.Mark{
		{Text: "begun: cut a b", At: 1},
		{Text: "begun: kill a/leader (a/1)", At: 2},
		{Text: "ended: kill a/leader", At: 3},
		{Text: "begun: kill a/leader (a/2)", At: 4},
		{Text: "ended: kill a/leader", At: 5},
	}, 9)
	want := []Fault{{"cut a b", 1, 9}, {"kill a/leader (a/1)", 2, 3}, {"kill a/leader (a/2)", 4, 5}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestWorstResultIsTheVerdict(t *testing.T) {
	verdicts := []clients.Verdict{
		{Judge: "decrypts"},
		{Judge: "logs", Checked: 3, Unit: "nodes"},
		{Judge: "fresh", Checked: 1, Undecided: "out of time"},
		{Judge: "sessions", Checked: 2, Violation: "a stale read"},
	}
	for i, want := range []string{
		"warn: Nothing to check. 0 of 1 checker passed. Skipped: decrypts. [skipped ]",
		"pass: No violations. 1 of 2 checkers passed. Skipped: decrypts. [passed 3 nodes]",
		"warn: Inconclusive: fresh. 1 of 3 checkers passed. Skipped: decrypts. [inconclusive 1 request]",
		"fail: Violation found: sessions. 1 of 4 checkers passed. Skipped: decrypts. [violated 2 requests]",
	} {
		p := NewPage("Test", verdicts[:i+1])
		result := p.Sections[0].Blocks[0].(report.Table).Rows[i][1]
		if got := fmt.Sprintf("%s: %s. %s [%s %s]", p.Status, p.Verdict, p.Summary, result.Text, result.Note); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestLongCounterexampleIsListedInFull(t *testing.T) {
	example := slices.Repeat([]history.Entry{{Operation: "DescribeKey", Outcome: history.OK}}, maxTimeline+1)
	p := NewPage("Test", []clients.Verdict{{Judge: "sessions", Violation: "a stale read", Example: example}})
	section := p.Sections[len(p.Sections)-1]
	if section.Title != "Counterexample: sessions" {
		t.Fatalf("the last section is %q", section.Title)
	}
	plot, table := section.Blocks[1].(report.Plot), section.Blocks[2].(report.Table)
	if len(plot.Lanes) != 40 || !strings.HasSuffix(plot.Title, ": the first 40 of 41") || len(table.Rows) != 41 {
		t.Errorf("got %d lanes in %q, and %d rows", len(plot.Lanes), plot.Title, len(table.Rows))
	}
}
