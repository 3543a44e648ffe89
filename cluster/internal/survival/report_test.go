package survival

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/command"
	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
)

const eastARN = "arn:aws:kms:us-east-1:000000000000:key/mrk-1"

// sent returns a request that starts at ms and takes 10 ms.
func sent(ms int, region, key, err string) request {
	start := time.Duration(ms) * time.Millisecond
	injected := err == noResponse || err == "ThrottlingException"
	o := &outcome{region: region, operation: "Decrypt", key: key, err: err, injected: injected}
	return request{start: start, end: start + 10*time.Millisecond, outcome: o}
}

// analyzed returns the report on a program that ran for ten seconds.
func analyzed(t *testing.T, schedule string, requests ...request) *Report {
	var faults []injection
	for line := range strings.SplitSeq(schedule, ";") {
		f := fault(t, line)
		faults = append(faults, injection{Fault: f, begin: f.At, end: f.At + f.For})
	}
	r := newReport(&Options{})
	r.analyze(requests, faults, 10*time.Second)
	return r
}

const eastDown = "1s outage us-east-1 mode refuse for 2s"

func TestImpact(t *testing.T) {
	ok, lost := sent(0, east, "k", ""), sent(1500, east, "k", noResponse)
	for want, requests := range map[string][]request{
		"no request met this fault":                    {ok, sent(5000, east, "k", "")},
		"1 request, none failed; at most 0.01 s":       {ok, sent(2000, east, "k", ""), sent(9000, east, "k", "")},
		"failed: 1 Decrypt in us-east-1 (no response)": {ok, lost},
		"stayed in us-east-1; at most 8.50 s":          {ok, lost},
		"stayed in us-east-1; at most 2.51 s": {
			ok, lost, sent(2000, east, "k", noResponse), sent(4000, east, "k", ""),
		},
		"moved to eu-west-1 in 0.51 s; at most 0.51 s": {
			ok, lost, sent(1600, west, "k", "X"), sent(2000, west, "k", ""),
		},
		"tried eu-west-1 after 0.11 s, in vain; at most": {ok, lost, sent(1600, west, "k", "X")},
	} {
		if got := analyzed(t, eastDown, requests...).String(); !strings.Contains(got, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
	r := analyzed(t, eastDown+";1s cut us-east-1 eu-west-1 for 2s", ok, lost)
	if cut := r.Faults[1]; cut.Requests != 1 || cut.failed() != 0 || cut.Gap != 0 {
		t.Errorf("the partition is blamed for the outage: %+v", cut)
	}
}

func TestMistakes(t *testing.T) {
	lost := sent(1500, east, "k", noResponse)
	failOver := func(key, err string) []request {
		return []request{sent(0, east, key, ""), lost, sent(1600, west, key, err)}
	}
	for _, c := range []struct {
		want, schedule string
		requests       []request
	}{
		{"", eastDown, failOver("mrk-1", "")},
		{"arn-of-another-region", eastDown, failOver(eastARN, "NotFoundException")},
		{"alias-not-replicated", eastDown, failOver("alias/a", "NotFoundException")},
		{"no-replica", eastDown, failOver("mrk-1", "NotFoundException")},
		{"single-region-key", eastDown, failOver("1234", "NotFoundException")},
		{"permissions-not-replicated", eastDown, failOver("mrk-1", "AccessDeniedException")},
		{"no-failover", eastDown, []request{lost}},
		{"no-timeout", "1s outage us-east-1 mode hang for 2s", []request{lost}},
		{
			"no-failover-on-closed-connection", eastDown + ";5s outage us-east-1 for 1s",
			[]request{lost, sent(5100, east, "k", noResponse), sent(5200, west, "k", "")},
		},
		{
			"no-retry", "1s throttle us-east-1 attempts first for 2s",
			[]request{sent(1500, east, "k", "ThrottlingException")},
		},
	} {
		r := analyzed(t, c.schedule, c.requests...)
		r.failure = "the command failed"
		r.findMistakes()
		var ids []string
		for _, m := range r.Mistakes {
			ids = append(ids, m.ID)
		}
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestVerdict(t *testing.T) {
	failed := command.Exit{Code: 1}
	for _, c := range []struct {
		want    Verdict
		summary string
		change  func(*Report, *Options)
	}{
		{Passed, "passed", func(*Report, *Options) {}},
		{ProgramFailed, "command exited with code 1", func(r *Report, _ *Options) { r.Exit = failed }},
		{ProgramFailed, "check exited with code 1", func(r *Report, _ *Options) { r.Check = &failed }},
		{ProgramFailed, "went 0.51 s", func(_ *Report, o *Options) { o.MaxOutage = time.Second / 2 }},
		{Passed, "passed", func(_ *Report, o *Options) { o.MaxOutage = time.Second }},
		{ProgramFailed, "before it was told", func(_ *Report, o *Options) { o.Service = true }},
		{Passed, "passed", func(r *Report, o *Options) { o.Service, r.stopped, r.Exit = true, true, failed }},
		{Inconclusive, "no KMS request", func(r *Report, _ *Options) { r.Requests = 0 }},
		{Inconclusive, "no request overlapped", func(r *Report, _ *Options) { r.Faults[0].Requests = 0 }},
		{Inconclusive, "none of its requests", func(r *Report, _ *Options) { r.Faults, r.Exit = nil, failed }},
		{Inconclusive, "eu-west-1 never", func(_ *Report, o *Options) { o.SurviveOutage = []string{east, west} }},
		{Inconclusive, "failed: full", func(r *Report, _ *Options) { r.Faults[0].Error = "full" }},
		{MeridianFailed, "not your program", func(r *Report, _ *Options) {
			r.Exit, r.Checkers = failed, []clients.Verdict{{Judge: "logs", Violation: "a write is lost"}}
		}},
	} {
		r := analyzed(t, eastDown, sent(1500, east, "k", noResponse), sent(2000, west, "k", ""))
		o := &Options{Plan: Plan{SurviveOutage: []string{east}}}
		c.change(r, o)
		r.judge(o)
		if r.Verdict != c.want || !strings.Contains(r.Summary, c.summary) {
			t.Errorf("got %s: %s; want %s: %s", r.Verdict, r.Summary, c.want, c.summary)
		}
	}
}

func TestEachOutageMustMeetARequest(t *testing.T) {
	for last, want := range map[request]Verdict{
		sent(2000, west, "k", ""): Inconclusive,
		sent(9500, east, "k", ""): Passed,
	} {
		r := analyzed(t, eastDown+";9s outage eu-west-1 for 2s", sent(1500, east, "k", noResponse), last)
		r.judge(&Options{Plan: Plan{SurviveOutage: []string{east, west}}})
		if r.Verdict != want {
			t.Errorf("got %s: %s; want %s", r.Verdict, r.Summary, want)
		}
	}
}

func TestShrink(t *testing.T) {
	const schedule = "0s latency us-east-1 by 1s for 1s;" + eastDown + ";5s kill us-east-1/1 for 1s;7s roll eu-west-1"
	for want, needed := range map[string][]chaos.Kind{
		"--fault '" + eastDown + "' -- app":                                              {chaos.Outage},
		"--fault '0s latency us-east-1 by 1s for 1s' --fault '7s roll eu-west-1' -- app": {chaos.Latency, chaos.Roll},
		"also fails without faults":                                                      nil,
	} {
		r := analyzed(t, schedule, sent(1500, east, "k", noResponse))
		r.shrink(&Options{Command: []string{"app"}, Note: t.Logf}, func(s chaos.Schedule) (*Report, error) {
			for _, kind := range needed {
				if !slices.ContainsFunc(s, func(f chaos.Fault) bool { return f.Kind == kind }) {
					return &Report{}, nil
				}
			}
			return &Report{failure: "failed"}, nil
		})
		if got := r.String(); !strings.Contains(got, "chaos "+want) && !strings.HasSuffix(r.Summary, want) {
			t.Errorf("want %q in:\n%s", want, got)
		}
	}
}

func TestRequestLanes(t *testing.T) {
	r := analyzed(t, eastDown,
		sent(0, east, "k", ""),
		sent(1100, east, "k", ""), sent(1500, east, "k", noResponse),
		sent(2500, east, "k", noResponse), sent(2600, west, "k", ""))
	var got []string
	for _, lane := range r.requestLanes(time.Second) {
		got = append(got, lane.Name)
		for _, bar := range lane.Intervals {
			got = append(got, fmt.Sprint(bar.From, " ", bar.Status))
		}
	}
	want := []string{
		"requests to eu-west-1 (green: succeeded, amber: some failed, red: all failed)", fmt.Sprint("2 ", report.Pass),
		"requests to us-east-1", fmt.Sprint("0 ", report.Pass), fmt.Sprint("1 ", report.Warn), fmt.Sprint("2 ", report.Fail),
	}
	if !slices.Equal(got, want) {
		t.Errorf("lanes %q, want %q", got, want)
	}
}

func TestFormatsKeepUserTextAsText(t *testing.T) {
	const hostile = "Z9<img>\x1b[2J"
	r := analyzed(t, eastDown, sent(1500, east, "k", noResponse),
		sent(1600, west, eastARN+hostile, "NotFoundException"))
	r.Exit, r.output = command.Exit{Code: 1, Output: hostile}, []line{{r.zero.Add(2 * time.Second), hostile}}
	r.judge(&Options{})
	r.findMistakes()
	var page, suites strings.Builder
	if err := r.WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	if err := r.WriteJUnit(&suites); err != nil || xml.Unmarshal([]byte(suites.String()), new(struct{})) != nil {
		t.Fatalf("%v: %s", err, &suites)
	}
	for want, text := range map[string]string{"requests to ": page.String(), `failures="1"`: suites.String()} {
		if !strings.Contains(text, want) || !strings.Contains(text, "Z9") || strings.Contains(text, "<img") {
			t.Errorf("want %q and escaped output in:\n%s", want, text)
		}
	}
	if strings.Contains(r.String()+page.String(), "\x1b") {
		t.Error("a report has a control character")
	}
}

// TestJanitorRemovesWhatARunLeft ends the janitor's input, as the death of the run's process does.
func TestJanitorRemovesWhatARunLeft(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "meridian-chaos-1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	p, err := command.Start([]string{"sleep", "3600"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	updates := fmt.Sprintf(`{"Dir": %q} {"Dir": %[1]q, "Group": %d} {"Di`, dir, p.Group())
	if err := Janitor(t.Context(), strings.NewReader(updates)); err != nil {
		t.Error(err)
	}
	if exit := p.Wait(t.Context(), time.Minute); exit.TimedOut {
		t.Error("the command survived")
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory remains")
	}
	if Janitor(t.Context(), strings.NewReader(fmt.Sprintf(`{"Dir": %q}`, filepath.Dir(dir)))) == nil {
		t.Error("the janitor accepted another directory")
	}
}
