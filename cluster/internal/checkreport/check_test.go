package checkreport

import (
	"reflect"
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
	checkPage(t, &history.History{
		Entries: []history.Entry{
			{Operation: "CreateKey", Region: "r", Start: 1, End: 2, Outcome: history.OK, Answer: history.Response{Key: "k", State: "Enabled", Material: "8f79"}},
			{Operation: "ListKeys", Region: "r", Start: 5, End: 6, Outcome: history.OK},
		},
		Injected: []history.Entry{
			{Operation: "Sign", Region: "r", Start: 3, End: 4, Outcome: history.Fault, Code: "ThrottlingException", Injected: "throttle"},
		},
	}, "No violations", "1. CreateKey in r", "2. Sign in r: ThrottlingException", "3. ListKeys in r", "fault rule: throttle",
		"Skipped: sessions, fresh, decrypts, converged.", "skipped: no Decrypt request",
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
	checkPage(t, h, "the first 2000 of 2100", "succeeded (2100)", "kill r/leader (r/1): 1.00 s to 2.00 s")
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
