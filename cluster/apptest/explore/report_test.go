package explore

import (
	"encoding/xml"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/junit"
)

const hostile = "Z9\x1b[2J\u202e</code><img src=x>"

func sampleReport() *Report {
	calls := []Call{{Operation: "CreateAlias", Key: hostile, Status: 400, Error: "NotFoundException", Message: hostile, Faulted: true}}
	r := &Report{Command: hostile, Calls: calls}
	for i, v := range []Verdict{Leak, Failure, RerunFails, Passed} {
		f := Fault{Kind: LostResponse, Operation: []string{"CreateGrant", "CreateAlias", "CreateAlias", "EnableKey"}[i], Skip: i}
		r.Runs = append(r.Runs, &Run{
			Fault: f, Kind: f.Kind, Verdict: v, Calls: calls,
			Detail: hostile, Reproduce: hostile, Exit: Exit{Code: 1, Output: hostile},
		})
	}
	r.ApplyKnown(nil)
	return r
}

func TestFindingsAreGroupedWorstFirst(t *testing.T) {
	r := sampleReport()
	if len(r.Findings) != 2 {
		t.Fatalf("the report has %d findings, want 2:\n%s", len(r.Findings), r)
	}
	if r.Findings[0].Verdict != RerunFails {
		t.Errorf("first finding = %v, want %v", r.Findings[0].Verdict, RerunFails)
	}
	if len(r.Findings[0].Runs) != 2 {
		t.Errorf("runs of the first finding = %v, want 2", len(r.Findings[0].Runs))
	}
	if r.Findings[1].Verdict != Leak {
		t.Errorf("second finding = %v, want %v", r.Findings[1].Verdict, Leak)
	}
}

func TestFailedReadsAfterOneWriteAreOneFinding(t *testing.T) {
	s := &search{Options: new(Options)}
	r := new(Report)
	var calls []Call
	for operation := range strings.FieldsSeq("ListKeys ReplicateKey DescribeKey GetKeyPolicy CreateAlias") {
		calls = append(calls, Call{Operation: operation})
	}
	for _, c := range derive(calls, nil) {
		if c.Kind == LastingError {
			r.Runs = append(r.Runs, s.newRun(c, &observation{recording: &recording{hits: 1}, exit: Exit{Code: 1}, rerun: &Exit{Code: 1}}))
		}
	}
	if r.ApplyKnown(nil); len(r.Findings) != 4 || len(r.Findings[2].Runs) != 2 {
		t.Errorf("want only DescribeKey and GetKeyPolicy grouped: %s", r)
	}
}

func TestKnownFindings(t *testing.T) {
	known, err := ParseKnown(`# comment
lost-response:CreateGrant failure  a reason
lost-response:CreateAlias,skip=2 failure
lost-response:EnableKey,skip=3 leak`)
	must(t, err)
	r := sampleReport()
	r.ApplyKnown(known)
	accepted := []bool{r.Runs[0].Accepted, r.Runs[1].Accepted, r.Runs[2].Accepted}
	if diff := cmp.Diff([]bool{true, false, false}, accepted); diff != "" {
		t.Errorf("accepted runs, of which only the first has a milder verdict (-want +got):\n%s", diff)
	}
	if len(r.Findings) != 1 {
		t.Errorf("findings = %+v, want exactly 1", r.Findings)
	}
	if len(r.Obsolete) != 1 {
		t.Errorf("obsolete lines = %+v, want exactly 1", r.Obsolete)
	}
	text := known.Updated(r)
	known, err = ParseKnown(text)
	must(t, err)
	if r.ApplyKnown(known); len(r.Findings)+len(r.Obsolete) > 0 || !strings.Contains(text, "CreateGrant leak a reason\n") {
		t.Errorf("after the update to\n%s: %s", text, r)
	}
	for _, bad := range []string{
		"lost-response:CreateKey", "lost-response:CreateKey passed", "lose:CreateKey leak", "stale-read:Nothing hang",
		"lost-response:CreateKey lek",
	} {
		if _, err := ParseKnown("\n" + bad); err == nil || !strings.HasPrefix(err.Error(), "line 2: ") {
			t.Errorf("ParseKnown(%q) returned %v, want an error in line 2", bad, err)
		}
	}
}

func TestFormatsEscapeUserText(t *testing.T) {
	r := sampleReport()
	var page, suites strings.Builder
	must(t, r.WriteHTML(&page))
	must(t, r.WriteJUnit(&suites))
	for format, text := range map[string]string{"text": r.String(), "HTML": page.String(), "JUnit": suites.String()} {
		if !strings.Contains(text, "Z9") {
			t.Errorf("%s: the user's text is missing: %q", format, text)
		}
		if strings.ContainsAny(text, "\x1b\u202e") {
			t.Errorf("%s: a control character is not escaped: %q", format, text)
		}
		if format != "text" && strings.Contains(text, "<img") {
			t.Errorf("%s: markup is not escaped: %q", format, text)
		}
	}
	var parsed struct {
		Suite junit.Suite `xml:"testsuite"`
	}
	must(t, xml.Unmarshal([]byte(suites.String()), &parsed))
	s := parsed.Suite
	if s.Tests != 4 {
		t.Fatalf("JUnit tests = %v, want 4", s.Tests)
	}
	if s.Failures != 3 {
		t.Fatalf("JUnit failures = %v, want 3", s.Failures)
	}
	if s.Cases[0].Failure.Type != string(Leak) {
		t.Errorf("failure of the first case = %q, want %q", s.Cases[0].Failure.Type, string(Leak))
	}
	if s.Cases[3].Failure != nil {
		t.Errorf("failure of the last case = %v, want nil", s.Cases[3].Failure)
	}
}

func FuzzParseKnown(f *testing.F) {
	f.Add("stale-read:DescribeKey,region=eu-west-1,after=ReplicateKey,error=NotFoundException,skip=2,repeat failure why")
	f.Add("outage:us-east-1,skip=1 hang")
	f.Add("lag failure\nhang:us-east-1 hang\nalias-moved:Decrypt,region=us-east-1,skip=1 failure\nshort-page:ListKeys not-reached")
	f.Fuzz(func(t *testing.T, text string) {
		known, _ := ParseKnown(text)
		for fault := range known {
			if again, err := ParseFault(fault.String()); err != nil || again != fault {
				t.Errorf("%+v became %+v, %v", fault, again, err)
			}
		}
	})
}

func TestUnreachedFaultIsInconclusive(t *testing.T) {
	f := Fault{Kind: Outage, Region: "eu-west-1"}
	r := &Report{Runs: []*Run{{Fault: f, Verdict: NotReached, Detail: "Why."}, {Verdict: Passed}}}
	r.ApplyKnown(Known{f: {Verdict: Failure}})
	if want := "not-reached: outage:eu-west-1: Why.\nInconclusive: 1 fault could not"; !strings.Contains(r.String(), want) {
		t.Errorf("report %q lacks %q", r.String(), want)
	}
	if r.Obsolete != nil {
		t.Errorf("obsolete lines = %v, want nil", r.Obsolete)
	}
	known, err := ParseKnown("outage:eu-west-1 not-reached rarely used")
	must(t, err)
	if r.ApplyKnown(known); r.Problem != "" || !strings.HasSuffix(known.Updated(r), "\noutage:eu-west-1 not-reached rarely used\n") {
		t.Errorf("got %s and %s", r, known.Updated(r))
	}
	if known.accepts(&Run{Fault: f, Verdict: Leak}) {
		t.Error("accepting not-reached also accepts a finding")
	}
}

func TestGaveUpDoesNotLookLikePassed(t *testing.T) {
	r := &Report{Runs: []*Run{{Verdict: GaveUp}}}
	var suites strings.Builder
	must(t, r.WriteJUnit(&suites))
	if r.Runs[0].status() == (&Run{Verdict: Passed}).status() || !strings.Contains(suites.String(), "gave-up") {
		t.Errorf("got the status %q and %s", r.Runs[0].status(), &suites)
	}
}

func TestErrorLineShowsTheFaultsError(t *testing.T) {
	calls := []Call{{Error: "Earlier"}, {Faulted: true}, {Error: "Retry", Message: "why"}, {Error: "Expected"}}
	if got := (&Run{Calls: calls}).firstError(); len(got) != 1 || got[0] != "Retry: why" {
		t.Errorf("firstError = %q, want only %q", got, "Retry: why")
	}
}

func TestKnownOutageCoversClosedConnections(t *testing.T) {
	r := &Report{Runs: []*Run{
		{Fault: fault("outage:us-east-1"), Verdict: Passed},
		{Fault: fault("outage:us-east-1,mode=refuse"), Verdict: Failure},
	}}
	known := Known{fault("outage:us-east-1"): {Failure, "no failover yet"}}
	r.ApplyKnown(known)
	if len(r.Findings) != 0 {
		t.Errorf("findings = %+v, want none", r.Findings)
	}
	if r.Obsolete != nil {
		t.Errorf("obsolete lines = %v, want nil", r.Obsolete)
	}
	const want = ".\noutage:us-east-1,mode=refuse failure no failover yet\n"
	if text := known.Updated(r); !strings.HasSuffix(text, want) {
		t.Errorf("updated file = %q, want the suffix %q", text, want)
	}
}
