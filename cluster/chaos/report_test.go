package chaos

import (
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/replication/relay"
)

// sampleRun returns a consistent history of one client and a matching, unchecked report.
func sampleRun() (*history.History, *Report) {
	h := &history.History{}
	call := func(op string, at int64, request history.Request, response history.Response) {
		h.Entries = append(h.Entries, history.Entry{
			Client: "c1", Region: "us-east-1", Level: "strong", Operation: op, Start: at * 1e9, End: at*1e9 + 1e7, Outcome: history.OK, Request: request, Response: response,
		})
	}
	kill := history.ScheduledFault{Text: "kill us-east-1/leader for 2s", Kind: "kill", Nodes: []string{"us-east-1/2"}}
	h.Marks = []history.Mark{kill.Mark(2e9)}
	key := history.Response{Key: "k1", State: "Enabled", Description: "one", Material: "m"}
	call("CreateKey", 1, history.Request{Description: "one"}, key)
	call("DescribeKey", 2, history.Request{Key: "k1"}, key)
	call("DescribeKey", 20, history.Request{Key: "k1"}, key)
	r := &Report{
		Seed: 7, Version: "v <1>", Shape: threeRegions(), For: "20s", LoadBegin: 0, Schedule: "1s cut us-east-1 eu-west-1 for 2s\n",
		Faults: []Applied{
			{Fault: Fault{Kind: Cut, Places: []string{"us-east-1", "eu-west-1"}, For: 2e9}, Text: "cut us-east-1 eu-west-1 for 2s", Begin: 1e9, End: 3e9},
			{Fault: Fault{Kind: Kill, Places: []string{"us-east-1/leader"}, For: 2e9}, Text: "kill us-east-1/leader for 2s", Nodes: []string{"us-east-1/2"}, Begin: 2e9, End: 5e9},
		},
		Samples: []Sample{
			{At: 1e9, Lags: []relay.Lag{{From: "us-east-1", To: "eu-west-1", PendingKeys: 3, OldestMillis: 700}}, Leaderless: []string{"us-east-1"}},
			{At: 2e9, Lags: []relay.Lag{{From: "us-east-1", To: "eu-west-1"}}},
		},
		Loops: []*Loop{{Region: "us-east-1", Calls: 10, Failures: []ProbeFailure{}}},
	}
	return h, r
}

// renderHTML renders the report and fails the test unless the HTML is well formed and
// self-contained.
func renderHTML(t *testing.T, r *Report) string {
	t.Helper()
	var b strings.Builder
	if err := r.WriteHTML(&b); err != nil {
		t.Fatal(err)
	}
	d := xml.NewDecoder(strings.NewReader(strings.TrimPrefix(b.String(), "<!DOCTYPE html>")))
	d.Strict, d.AutoClose, d.Entity = false, []string{"meta"}, xml.HTMLEntity
	for {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("the page is not well formed: %v", err)
		}
	}
	for _, outside := range []string{"<script", "src=", "http:", "https:", "url(", "@import"} {
		if strings.Contains(b.String(), outside) {
			t.Errorf("the page is not self-contained: it contains %q", outside)
		}
	}
	return b.String()
}

// A fault that could not be injected tested nothing, so the report's totals must exclude it.
func TestFailedFaultsAreNotCounted(t *testing.T) {
	h, r := sampleRun()
	for _, kind := range []Kind{Kill, Pause, Pause} {
		r.Faults = append(r.Faults, Applied{Fault: Fault{Kind: kind}, Error: "no such node"})
	}
	r.check(h, clients.Options{})
	if !strings.Contains(r.String(), "\n2 faults of 2 kinds in 20s; seed 7\n3 more faults did not run") {
		t.Errorf("two of the five faults worked:\n%s", r)
	}
}

// TestReport checks the statistics and HTML of a run without violations.
func TestReport(t *testing.T) {
	h, r := sampleRun()
	r.check(h, clients.Options{})
	if r.Result() != "ok" {
		t.Errorf("verdict = %q, want ok", r.Result())
	}
	if r.Calls != 3 {
		t.Errorf("Calls = %v, want 3", r.Calls)
	}
	if r.Writes != 1 {
		t.Errorf("Writes = %v, want 1", r.Writes)
	}
	if r.LongestLeaderless["us-east-1"] != time.Second {
		t.Errorf("time without a leader = %v, want %v", r.LongestLeaderless["us-east-1"], time.Second)
	}
	r.Lag = "adversarial"
	page := renderHTML(t, r)
	for _, want := range []string{
		"<title>Chaos test, seed 7: No violations</title>", "v &lt;1&gt;", "cut us-east-1 eu-west-1 for 2s", "Pending replication",
		`<i style="width:10.00%"></i><span>kill `, "Latency of each request (ms, log scale)", "succeeded (3)",
		"prefers-color-scheme: dark", `role="img"`, "no leader: <span", "3 requests: 3 succeeded.",
		"Each client gets read-your-writes and monotonic reads.", "<dt>cut</dt><dd>Blocks all traffic</dd>", "<pre>1s cut us-east-1 eu-west-1 for 2s",
		"--schedule faults.txt --lag adversarial</pre>",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestDecryptLoopViolationHasItsRequests(t *testing.T) {
	h, r := sampleRun()
	decrypt := func(line int, at int64) history.Entry {
		return history.Entry{
			Line: line, Client: "loop us-east-1", Region: "us-east-1", Operation: "Decrypt", Start: at + 1, End: at + 2,
			Outcome: history.Rejected, Code: "KMSInternalException", Request: history.Request{Blob: "b"},
		}
	}
	encrypt := history.Entry{
		Line: 5, Client: "c2", Region: "us-east-1", Operation: "Encrypt", Start: 3e9, End: 4e9,
		Outcome: history.OK, Request: history.Request{Key: "k1"}, Response: history.Response{Key: "k1", Blob: "b"},
	}
	h.Entries = append(h.Entries, encrypt, decrypt(6, 21e9), decrypt(7, 22e9), decrypt(8, 23e9))
	r.Loops[0].Failures = []ProbeFailure{{Start: 21e9, Excused: true}, {Start: 22e9}, {Start: 23e9}}
	r.Verdicts = []clients.Verdict{{Checker: "decrypt loop", Violation: "Decrypt failed"}}
	r.addLoopExample(h)

	var lines []int
	for _, e := range r.Verdicts[0].Example {
		lines = append(lines, e.Line)
	}
	if want := []int{5, 7}; !slices.Equal(lines, want) {
		t.Errorf("the violation has the requests on lines %v, want %v", lines, want)
	}
}

func TestLeaderlessSamplesFormOneBar(t *testing.T) {
	_, r := sampleRun()
	silent := []string{"us-east-1"}
	r.Samples = []Sample{{At: 1e9, Leaderless: silent}, {At: 2e9, Leaderless: silent}, {At: 3e9}, {At: 4e9, Leaderless: silent}}
	bars := r.lanes()[0].Intervals
	if len(bars) != 2 {
		t.Fatalf("bars = %+v, want exactly 2", bars)
	}
	if bars[0].From != 1 || bars[0].To != 3 {
		t.Errorf("the first bar spans %v s to %v s, want 1 s to 3 s", bars[0].From, bars[0].To)
	}
	if bars[1].From != 4 {
		t.Errorf("start of the second bar = %v, want 4", bars[1].From)
	}
}

// TestReportShowsLostWrite adds an acknowledged write that no later read observes, and expects a
// violation in the HTML report.
func TestReportShowsLostWrite(t *testing.T) {
	h, r := sampleRun()
	lost := history.Entry{
		Client: "c2", Region: "us-east-1", Operation: "UpdateKeyDescription", Start: 5e9, End: 6e9, Outcome: history.OK,
		Request: history.Request{Key: "k1", Description: "two"},
	}
	last := len(h.Entries) - 1
	h.Entries = append(h.Entries[:last:last], lost, h.Entries[last])
	r.check(h, clients.Options{})
	if !r.Violated() {
		t.Fatalf("no checker found the lost write:\n%s", r)
	}
	page := renderHTML(t, r)
	for _, want := range []string{"Violation found: linearizable", `class="verdict fail"`, "Violation: linearizable", "UpdateKeyDescription in "} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

// TestCheckLoops checks that a Decrypt failure is excused only while its Region has no Raft quorum.
func TestCheckLoops(t *testing.T) {
	fault := func(kind Kind, place string) Applied {
		return Applied{Fault: Fault{Kind: kind, Places: []string{place}}, Begin: 10e9, End: 20e9}
	}
	for _, c := range []struct {
		name    string
		nodes   int
		fault   Applied
		at      int64
		excused bool
	}{
		{"a whole Region is killed", 3, fault(Kill, "us-east-1"), 15e9, true},
		{"a majority is paused", 3, fault(Pause, "us-east-1/majority"), 15e9, true},
		{"within the recovery grace period", 3, fault(Kill, "us-east-1"), 24e9, true},
		{"after the recovery grace period", 3, fault(Kill, "us-east-1"), 26e9, false},
		{"before the fault", 3, fault(Kill, "us-east-1"), 5e9, false},
		{"another Region is killed", 3, fault(Kill, "eu-west-1"), 15e9, false},
		{"only the leader is killed", 3, fault(Kill, "us-east-1/leader"), 15e9, false},
		{"the only node is killed", 1, fault(Kill, "us-east-1/1"), 15e9, true},
		{"the Region is cut off", 3, fault(Isolate, "us-east-1"), 15e9, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := &Loop{Region: "us-east-1", Calls: 9, Failures: []ProbeFailure{{Start: c.at, End: c.at + 1e8, Message: "no"}}}
			c.fault.voters = numberedVoters("us-east-1", c.nodes)
			v := checkLoops([]*Loop{l}, []Applied{c.fault})
			if l.Failures[0].Excused != c.excused || c.excused != (v.Violation == "") {
				t.Errorf("excused %t, violation %q", l.Failures[0].Excused, v.Violation)
			}
		})
	}
}

func TestEmptyReportRenders(t *testing.T) {
	for _, r := range []*Report{{}, {For: "1m0s"}, {For: "1m0s", Shape: Shape{Regions: []string{"us-east-1"}}}} {
		if page := renderHTML(t, r); !strings.Contains(page, "Nothing to check") {
			t.Errorf("the page of %+v has another verdict", r)
		}
	}
}

func TestTextHasNotesOnlyOfFailures(t *testing.T) {
	coverage := &clients.Coverage{Completed: 2, Checked: 1, Skipped: []clients.SkipCount{{Reason: "a reason", Requests: 1}}}
	r := &Report{Verdicts: []clients.Verdict{
		{Checker: "linearizable", Checked: 1, Notes: []string{"a statistic"}, Coverage: coverage},
		{Checker: "schedule", Checked: 1, Notes: []string{"a skipped fault"}},
		{Checker: "exits", Violation: "a crash", Notes: []string{"the node's log"}},
	}}
	text := r.String()
	shown := map[string]bool{
		"a statistic": false, "a reason": false, "a skipped fault": true, "the node's log": true, "judged 1 of 2": true,
	}
	for part, want := range shown {
		if got := strings.Contains(text, part); got != want {
			t.Errorf("the text has %q: %t, want %t\n%s", part, got, want, text)
		}
	}
	if len(coverage.Skipped) == 0 {
		t.Error("the report has lost the reasons, which its JSON needs")
	}
}
