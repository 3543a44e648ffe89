package checkreport

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// checkPage renders the report of a history, and expects the texts in the given order.
func checkPage(t *testing.T, h *history.History, want ...string) string {
	t.Helper()
	var b strings.Builder
	if err := Check("run.jsonl", h, clients.CheckAll(h, clients.Options{})).Write(&b); err != nil {
		t.Fatal(err)
	}
	_, page, _ := strings.Cut(b.String(), "<main>")
	rest := page
	for _, text := range want {
		var found bool
		_, rest, found = strings.Cut(rest, text)
		if !found {
			t.Fatalf("%q is missing or out of order in %.6000s", text, page)
		}
	}
	return page
}

func TestCheckShowsEveryRequest(t *testing.T) {
	created := history.Response{Key: "k", State: "Enabled", Material: strings.Repeat("8f79", 16)}
	checkPage(t, &history.History{
		Entries: []history.Entry{
			{Operation: "CreateKey", Region: "r", Start: 1, End: 2, Outcome: history.OK, Response: created, Line: 2},
			{Operation: "ListKeys", Region: "r", Start: 5, End: 2e9, Outcome: history.OK, Level: "strong", Line: 4},
		},
		Injected: []history.Entry{{
			Operation: "Sign", Region: "r", Start: 3, End: 4, Line: 3,
			Outcome: history.Rejected, Code: "ThrottlingException", Injected: "throttle",
		}},
	},
		"No violations", "Skipped: sessions, fresh, decrypts, converged, replicated, isolation, access, logged.",
		"They judged 1 of the 3 requests with a known outcome.",
		"3 requests: 1 failed because of a fault, 2 succeeded. The checkers ignore 1 response from fault rules.",
		"<h2>Failed requests", "ThrottlingException in r", "injected throttle", "fault rule: throttle",
		"2. CreateKey in r", "&#34;materialId&#34;:&#34;8f79", "3. Sign in r: ThrottlingException", "4. ListKeys in r",
		"skipped: no request uses a ciphertext",
		"Writes that were compared with the event logs",
		"All requests (3)", `<td class="" data-label="Request"><div>CreateKey`,
		"&#34;materialId&#34;: &#34;8f798f798f79…&#34;", "ListKeys (strong)", "<dd>run.jsonl</dd>")
}

func TestEmptyRecordingDoesNotPass(t *testing.T) {
	checkPage(t, &history.History{}, `class="verdict warn"`, "Nothing to check", "No requests.")
}

func TestLargeRecordingIsSplitAndTruncated(t *testing.T) {
	h := &history.History{Marks: []history.Mark{
		{Text: "begun: kill r/leader (r/1)", At: 1e9},
		{Text: "ended: kill r/leader", At: 2e9},
	}}
	h = reread(t, h)
	for i := range int64(maxRows + 100) {
		e := history.Entry{Operation: "ListKeys", Start: i * 1e6, End: i*1e6 + 5e5, Outcome: history.OK}
		e.Line = int(i) + 2
		h.Entries = append(h.Entries, e)
	}
	page := checkPage(t, h, "kill r/leader (r/1): 1.00 s to 2.00 s", "succeeded (5100)",
		"the first 5000 of 5100", "Line 2 at 0.00 s to line 101 at 0.10 s", "Line 4902 at 4.90 s to line 5001 at 5.00 s",
		"<h2>Marks</h2>", `ended: kill r/leader</th><td class=" n">2.000<`)
	if strings.Contains(page, "Failed requests") {
		t.Error("the page has a section for failures, although there are none")
	}
	if rows := strings.Count(page, "<tr>"); rows > maxRows+100 {
		t.Errorf("the page has %d rows", rows)
	}
}

// mixedHistory has requests with every result, and more errors than a table has rows.
func mixedHistory() *history.History {
	h := &history.History{Marks: []history.Mark{
		{Text: "begun: r is killed", Kind: "stopped", ID: 1, Place: "r", At: 20e9},
	}}
	for i := range int64(300) {
		e := history.Entry{Operation: "ListKeys", Region: "r", Start: i * 1e8, End: i*1e8 + 1, Outcome: history.Rejected}
		switch i % 3 {
		case 0:
			e.Outcome = history.OK
		case 1:
			e.Code = "KMSInternalException"
		default:
			e.Code = fmt.Sprint("Code", i%20)
		}
		h.Entries = append(h.Entries, e)
	}
	return h
}

func TestTotalsAgree(t *testing.T) {
	h := mixedHistory()
	checkPage(t, h,
		"300 requests: 67 failed without a fault, 33 failed because of a fault, 100 rejected, 100 succeeded.",
		"67 requests failed without a fault", "0.1–19.9", "33 requests failed because of a fault", "r is killed",
		"up to 5 s before", "100 requests rejected",
		"Each request that failed (100)", "Each request that was rejected (100)")
	r := NewRequests(h)

	var legends []int
	for _, plot := range r.Plots()[0].(report.Stack).Plots {
		sum := 0
		for _, s := range plot.Series {
			n, _ := strconv.Atoi(regexp.MustCompile(`\d+`).FindString(s.Name))
			sum += n
		}
		legends = append(legends, sum)
	}
	if want := []int{300, 100, 100}; !slices.Equal(legends, want) {
		t.Errorf("the legends add up to %d, want %d", legends, want)
	}

	rows, sum := r.Rejections()[0].(report.Table).Rows, 0
	for _, row := range rows {
		n, _ := strconv.Atoi(row[1].Text)
		sum += n
	}
	if sum != 100 || len(rows) != maxGroups || rows[maxGroups-1][0].Text != "other" {
		t.Errorf("the table has %d rejections in the rows %v", sum, rows)
	}

	var got []string
	for _, row := range r.Counts("", "", func(e *history.Entry) string { return string(e.Outcome) }).Rows {
		for _, cell := range row[:len(row)-1] {
			got = append(got, cell.Text)
		}
	}
	want := strings.Fields("fault 200 67 33 0 0 100 0  ok 100 0 0 0 0 0 100  Total 300 67 33 0 0 100 100")
	if !slices.Equal(got, want) {
		t.Errorf("the counts are %q, want %q", got, want)
	}
}

func TestCommonest(t *testing.T) {
	for names, want := range map[string]string{"b a b c": "b, a, c", "d c b a d e": "d, a, b and 2 more"} {
		if got := commonest(strings.Fields(names), ", "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRates(t *testing.T) {
	var requests []request
	for _, e := range []*history.Entry{{Code: "A", End: 1.1e9}, {Code: "A", End: 1.2e9}, {Code: "B", End: 2e9}} {
		requests = append(requests, request{Entry: e})
	}
	want := []report.Series{
		{Name: "A (2)", Points: []report.Point{{X: 0.25, Y: 4}, {X: 0.75}}},
		{Name: "B (1)", Points: []report.Point{{X: 0.25}, {X: 0.75, Y: 2}}},
	}
	got := Window{1e9, 2e9}.rates(requests, func(r request) string { return r.Code })
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestWorstResultIsTheVerdict(t *testing.T) {
	verdicts := []clients.Verdict{
		{Checker: "decrypts"},
		{Checker: "logs", Checked: 3, Unit: "nodes"},
		{Checker: "fresh", Checked: 1, Undecided: "out of time"},
		{Checker: "sessions", Checked: 2, Violation: "a stale read"},
	}
	for i, want := range []string{
		"warn: Nothing to check. 0 of 1 checker passed. Skipped: decrypts. [skipped ] []",
		"pass: No violations. 1 of 2 checkers passed. Skipped: decrypts. [passed 3 nodes] []",
		"warn: Inconclusive: fresh. 1 of 3 checkers passed. Skipped: decrypts. [inconclusive 1 request] " +
			"[Inconclusive: fresh]",
		"fail: Violation found: sessions. 1 of 4 checkers passed. Skipped: decrypts. [violated 2 requests] " +
			"[Violation: sessions Inconclusive: fresh]",
	} {
		p := NewPage("Test", verdicts[:i+1])
		var titles []string
		for _, s := range p.Sections {
			titles = append(titles, s.Title)
		}
		result := Checkers(verdicts[:i+1]).Blocks[0].(report.Table).Rows[i][1]
		got := fmt.Sprintf("%s: %s. %s [%s %s] %s", p.Status, p.Verdict, p.Summary, result.Text, result.Note, titles)
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestSkippedRequestsAreExplained(t *testing.T) {
	c := &clients.Coverage{Completed: 9, Checked: 7, Skipped: []clients.SkipCount{{Reason: "no model", Requests: 2}}}
	verdicts := []clients.Verdict{{Checker: "logs"}, {Checker: "linearizable", Coverage: c}}
	if got := NewPage("Test", verdicts).Summary; !strings.Contains(got, "judged 7 of the 9 requests") {
		t.Errorf("the summary is %q", got)
	}
	if row := Checkers(verdicts).Blocks[1].(report.Table).Rows[0]; row[0].Text != "no model" || row[1].Text != "2" {
		t.Errorf("the reason is %v", row)
	}
}

func TestLongCounterexampleIsListedInFull(t *testing.T) {
	read := history.Entry{Operation: "DescribeKey", Start: 5e6, End: 7e6, Outcome: history.OK}
	example := slices.Repeat([]history.Entry{read}, maxTimeline+1)
	p := NewPage("Test", []clients.Verdict{{Checker: "sessions", Violation: "a stale read", Example: example}})
	plot, table := p.Sections[0].Blocks[1].(report.Plot), p.Sections[0].Blocks[2].(report.Table)
	if len(plot.Lanes) != 40 || !strings.HasSuffix(plot.Title, ": the first 40 of 41") || len(table.Rows) != 41 {
		t.Errorf("got %d lanes in %q, and %d rows", len(plot.Lanes), plot.Title, len(table.Rows))
	}
	if bar := plot.Lanes[0].Intervals[0]; bar.From != 0 || bar.To != 2 || bar.Status != report.Pass {
		t.Errorf("the first request is drawn as %+v", bar)
	}
}

func TestCheckersNeedNoClick(t *testing.T) {
	if Checkers(nil).Collapsed {
		t.Error("the verdicts are collapsed")
	}
}
