package checkreport

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// reread returns the marks of h as they are read from a file, which parses the sentences of earlier releases.
func reread(t *testing.T, h *history.History) *history.History {
	t.Helper()
	var file bytes.Buffer
	rec, err := history.NewRecorder(&file, h.Header)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range h.Marks {
		rec.AddMark(m)
	}
	if err := rec.Close(); err != nil {
		t.Fatal(err)
	}
	read, err := history.Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	return &history.History{Header: h.Header, Marks: read.Marks}
}

func TestFaultsComeFromTheServersHistory(t *testing.T) {
	h := &history.History{Header: history.Header{Detail: history.Detail}, Marks: []history.Mark{
		{Text: "begun: kill us-east-1/leader for 2s (us-east-1/2)", At: 1},
		{Text: "begun: clog eu-west-1/1 for 1s", At: 1},
		{Text: "begun: divide eu-west-1/1 for 1s", At: 1},
		{Text: "begun: hung-disk eu-west-1/1 for 1s", At: 3},
		{Text: "ended: hung-disk eu-west-1/1 for 1s", At: 4},
		{Text: "ended: kill us-east-1/leader for 2s", At: 6},
		{Text: "begun: us-east-1/2 is killed", At: 2, Kind: "stopped", ID: 1, Place: "us-east-1"},
		{Text: "ended: us-east-1/2 is killed", At: 5, Ends: 1},
		{Text: "begun: rule r1: error on A,B,C,D", At: 7, Kind: history.KindBypass, ID: 2},
		{Text: "begun: a/1 is killed", At: 8, Kind: "stopped", ID: 3, Place: "a"},
		{Text: "begun: a/2 is killed", At: 8, Kind: "stopped", ID: 4, Place: "a"},
		{Text: "begun: a is killed", At: 8, Kind: "stopped", ID: 5, Place: "a"},
		{Text: "ended: a/1 is killed", At: 9, Ends: 3},
		{Text: "ended: a is killed", At: 9, Ends: 5},
		{Text: "a write bypassed the gateway", At: 8, Kind: history.KindBypass},
	}}
	const kill = "kill us-east-1/leader for 2s (us-east-1/2)"
	want := []Fault{
		{"us-east-1/2 is killed", 2, 5, "stopped", "us-east-1", kill, history.Subject{A: "us-east-1/2"}},
		{"hung-disk eu-west-1/1 for 1s", 3, 4, "hung-disk", "eu-west-1", "", history.Subject{}},
		{"rule r1: error on 4 operations", 7, 10, "request", "", "", history.Subject{Effect: "error"}},
		{"a/2 is killed", 8, 10, "stopped", "a", "", history.Subject{A: "a/2"}},
		{"a is killed", 8, 9, "stopped", "a", "", history.Subject{A: "a"}},
	}
	if _, got := faultsOf(reread(t, h), 10); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestScheduledFaultHasOneNameAndTime(t *testing.T) {
	const second = int64(1e9)
	h := reread(t, &history.History{Header: history.Header{Detail: history.Detail}, Marks: []history.Mark{
		{Text: "begun: cut a-1 b-1 for 5s", At: 1 * second},
		{Text: "begun: flap a-1 c-1 for 2s", At: 1*second + 1},
		{Text: "begun: kill b-1/leader for 2s (b-1/2)", At: 2 * second},
		{Text: "ended: flap a-1 c-1 for 2s", At: 3 * second},
		{Text: "ended: kill b-1/leader for 2s", At: 5 * second},
		{Text: "ended: cut a-1 b-1 for 5s", At: 6 * second},
		{Text: "begun: partition a-1 <-> b-1", At: 1*second + 2, Kind: "partition", ID: 1},
		{Text: "begun: partition a-1 <-> c-1", At: 1*second + 3, Kind: "partition", ID: 2},
		{Text: "begun: b-1/2 is killed", At: 2*second + 1e8, Kind: "stopped", ID: 3, Place: "b-1"},
		{Text: "begun: c-1/1 is killed", At: 4 * second, Kind: "stopped", ID: 4, Place: "c-1"}, // by an operator
		{Text: "ended: partition a-1 <-> c-1", At: 2 * second, Ends: 2},
		{Text: "ended: b-1/2 is killed", At: 4 * second, Ends: 3},
		{Text: "ended: c-1/1 is killed", At: 5 * second, Ends: 4},
		{Text: "ended: partition a-1 <-> b-1", At: 6*second - 1e8, Ends: 1},
	}})
	h.Entries = []history.Entry{
		{Operation: "Decrypt", Region: "b-1", Start: 3 * second, End: 3 * second, Outcome: history.Unknown},
	}
	r := NewRequests(h)

	var got []string
	for _, lane := range r.Lanes() {
		for _, bar := range lane.Intervals {
			got = append(got, bar.Tooltip)
		}
	}
	want := []string{
		"cut a-1 b-1 for 5s: 1.00 s to 6.00 s",
		"flap a-1 c-1 for 2s: 1.00 s to 3.00 s",
		"kill b-1/leader for 2s (b-1/2): 2.00 s to 5.00 s",
		"c-1/1 is killed: 4.00 s to 5.00 s",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the timeline has %q, want %q", got, want)
	}
	if got, want := r.all[0].causes, []string{"kill b-1/leader for 2s (b-1/2)"}; !slices.Equal(got, want) {
		t.Errorf("the failure is attributed to %q, want %q", got, want)
	}
}

func TestFaultWithAListIsShownOnce(t *testing.T) {
	split := history.ScheduledFault{Text: "cut a/1,a/2 a for 5s", Kind: "cut", Targets: []string{"a/1", "a/2", "a"}}
	h := &history.History{Header: history.Header{Detail: history.Detail}, Marks: []history.Mark{
		split.Mark(1),
		{Text: "begun: first link", At: 2, Kind: "partition", ID: 1, Subject: history.Subject{A: "a/1", B: "a/3"}},
		{Text: "begun: second link", At: 2, Kind: "partition", ID: 2, Subject: history.Subject{A: "a/2", B: "a/3"}},
		{Text: "begun: another fault", At: 3, Kind: "partition", ID: 3, Subject: history.Subject{A: "a/1", B: "b"}},
	}}
	shown, _ := faultsOf(h, 10)
	var got []string
	for _, f := range shown {
		got = append(got, f.Text)
	}
	if want := []string{split.Text, "another fault"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestScheduledFaultsEndAtTheirOwnMarks(t *testing.T) {
	got, _ := faultsOf(reread(t, &history.History{Marks: []history.Mark{
		{Text: "begun: cut a b", At: 1},
		{Text: "begun: kill a/leader (a/1)", At: 2},
		{Text: "ended: kill a/leader", At: 3},
		{Text: "begun: kill a/leader (a/2)", At: 4},
		{Text: "ended: kill a/leader", At: 5},
	}}), 9)
	want := []Fault{
		{Text: "cut a b", Kind: "cut", Begin: 1, End: 9},
		{Text: "kill a/leader (a/1)", Kind: "kill", Begin: 2, End: 3},
		{Text: "kill a/leader (a/2)", Kind: "kill", Begin: 4, End: 5},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestManyFaultsAreGroupedByKind(t *testing.T) {
	r := &Requests{}
	for i := range maxLanes {
		r.faults = append(r.faults, Fault{Kind: "cut", Text: "cut a " + strings.Repeat("b", i)})
	}
	r.faults = append(r.faults, r.faults[0])
	if lanes := r.Lanes(); len(lanes) != maxLanes || len(r.Plots()) != 1 {
		t.Errorf("got %d lanes, want one per different fault", len(lanes))
	}
	r.faults = append(r.faults, Fault{Text: "a is killed", Kind: "stopped"})
	lanes := r.Lanes()
	if len(lanes) != 2 || len(lanes[0].Intervals) != maxLanes+1 || lanes[1].Name != "stopped node" {
		t.Errorf("got %+v, want one lane per kind", lanes)
	}
	if each := r.Plots()[1].(report.Details).Blocks[0].(report.Plot); len(each.Lanes) != maxLanes+1 {
		t.Errorf("the timeline of each fault has %d lanes", len(each.Lanes))
	}
}

func TestCauses(t *testing.T) {
	const (
		second   = int64(1e9)
		internal = "KMSInternalException"
		notFound = "NotFoundException"
		invalid  = "KMSInvalidStateException"
	)
	killed := Fault{Text: "a/1 is killed", Kind: "stopped", Region: "a"}
	partition := Fault{Text: "a partition", Kind: "partition", subject: history.Subject{A: "a", B: "b"}}
	rule := Fault{Text: "rule", Kind: "request", Region: "a"}
	lag := Fault{Text: "lag", Kind: "lag"}
	quotas := Fault{Text: "quotas", Kind: "throttle"}
	for _, c := range []struct {
		name             string
		fault            Fault // active from 10 s to 20 s
		at               int64
		op, region, code string
		want             result
	}{
		{"during the fault", killed, 15, "Decrypt", "a", internal, failedByFault},
		{"during the election after it", killed, 24, "Decrypt", "a", internal, failedByFault},
		{"long after it", killed, 26, "Decrypt", "a", internal, unexplained},
		{"before it", killed, 9, "Decrypt", "a", internal, unexplained},
		{"a read in another Region", killed, 15, "Decrypt", "b", internal, unexplained},
		{"a write that needs the Region", killed, 15, "ReplicateKey", "b", internal, failedByFault},
		{"a read during a partition", partition, 15, "Decrypt", "a", internal, unexplained},
		{"a write during a partition", partition, 15, "ReplicateKey", "a", internal, failedByFault},
		{"a rule", rule, 15, "Decrypt", "a", "ServiceUnavailable", failedByFault},
		{"another Region's rule", rule, 15, "ReplicateKey", "b", internal, unexplained},
		{"lag fails nothing", lag, 15, "Decrypt", "a", internal, unexplained},
		{"quotas throttle", quotas, 15, "Decrypt", "a", "ThrottlingException", failedByFault},
		{"quotas only throttle", quotas, 15, "Decrypt", "a", internal, unexplained},
		{"a disabled key", killed, 15, "Decrypt", "a", "DisabledException", rejected},
		{"a replica that a partition delays", partition, 15, "Decrypt", "b", notFound, early},
		{"a replica during a node's fault", killed, 15, "Decrypt", "b", notFound, early},
		{"a replica that is just being created", rule, 10, "Decrypt", "b", notFound, early},
		{"a ciphertext of that replica", partition, 15, "Decrypt", "b", "AccessDeniedException", early},
		{"a denial for a named key", partition, 15, "Encrypt", "b", "AccessDeniedException", rejected},
		{"a replica that lag delays", lag, 15, "Decrypt", "b", invalid, early},
		{"a replica that the fault cannot delay", rule, 15, "Decrypt", "b", notFound, rejected},
		{"a replica behind another link", partition, 15, "Decrypt", "d", notFound, rejected},
		{"a replica without its imported material", lag, 15, "GenerateDataKey", "b", invalid, rejected},
		{"a replica from long before the fault", lag, 15, "Decrypt", "f", invalid, rejected},
		{"a replica that has arrived", lag, 15, "Decrypt", "c", notFound, rejected},
		{"a Region without a replica", lag, 15, "Decrypt", "e", notFound, rejected},
	} {
		c.fault.Begin = 10 * second
		c.fault.End = 20 * second
		key := history.Request{Key: "mrk-1"}
		h := &history.History{}
		succeed := func(op, region string, request history.Request, response history.Response) {
			e := history.Entry{Operation: op, Region: region, Outcome: history.OK, Request: request, Response: response}
			if region != "early" {
				e.Start, e.End = 9*second, 9*second+second/2
			}
			h.Entries = append(h.Entries, e)
		}
		succeed("Encrypt", "a", key, history.Response{Blob: "blob"})
		for _, to := range []string{"b", "c", "d"} {
			succeed("ReplicateKey", "a", history.Request{Key: key.Key, ToRegion: to}, history.Response{})
		}
		succeed("ReplicateKey", "early", history.Request{Key: key.Key, ToRegion: "f"}, history.Response{})
		if c.op == "GenerateDataKey" {
			succeed("DescribeKey", "a", key, history.Response{Origin: "EXTERNAL"})
		}
		succeed("DescribeKey", "b", key, history.Response{State: "Creating"})
		succeed("DescribeKey", "c", key, history.Response{State: "Enabled"})
		if c.op == "Decrypt" {
			key = history.Request{Blob: "blob"}
		}
		h.Entries = append(h.Entries, history.Entry{
			Operation: c.op, Region: c.region, Start: c.at * second, End: c.at * second,
			Outcome: history.Rejected, Code: c.code, Request: key,
		})
		got := classify(h, []Fault{c.fault})[len(h.Entries)-1]
		wantBlame := c.want == failedByFault || (c.want == early && c.fault.Region == "")
		if got.result != c.want || slices.Contains(got.causes, c.fault.Text) != wantBlame {
			t.Errorf("%s: %s %q, want %s", c.name, results[got.result].Text, got.causes, results[c.want].Text)
		}
	}
}

func TestNearestFaultsAreTheCause(t *testing.T) {
	faults := []Fault{
		{Text: "earlier, elsewhere", End: 1, Region: "b"},
		{Text: "earlier, here", End: 1, Region: "a"},
		{Text: "now, elsewhere", End: 9, Region: "b"},
		{Text: "now, here", End: 9, Region: "a"},
	}
	for n := range faults {
		c := classifier{faults: faults[:n+1]}
		got := c.causes(&history.Entry{Region: "a", Start: 5, End: 6}, "a", 0, func(Fault) bool { return true })
		if !slices.Equal(got, []string{faults[n].Text}) {
			t.Errorf("got %q, want %q", got, faults[n].Text)
		}
	}
}

func TestLostResponseIsAFailure(t *testing.T) {
	all := NewRequests(&history.History{Entries: []history.Entry{
		{Outcome: history.OK, Injected: "lost-response"},
		{Outcome: history.OK, Injected: "latency"},
		{Outcome: history.Rejected, Code: "DisabledException", Injected: "latency"},
		{Outcome: history.Unknown},
	}})
	if got := all.Summary(); !strings.HasSuffix(got, "1 succeeded. Of the failures, 1 may have taken effect.") {
		t.Errorf("the summary is %q", got)
	}
	var got []string
	for _, r := range all.all {
		cell := r.resultCell()
		got = append(got, results[r.result].Text+": "+cell.Text+"; "+cell.Note)
	}
	want := []string{
		"failed because of a fault: response lost (fault rule: lost-response); ",
		"succeeded: succeeded (fault rule: latency); ",
		"rejected: DisabledException (fault rule: latency); ",
		"failed without a fault: no response; may have taken effect",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
