package chaos_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestRuleExcusesOnlyItsHits(t *testing.T) {
	t.Parallel()
	schedule, err := chaos.ParseSchedule(`
0s rule add lost-response --operation CreateAlias,UpdateKeyDescription --probability 0.5 --for 3s
0s rule add error --error DisabledException --operation DescribeKey,EnableKey --probability 0.3 --for 3s`)
	kmstest.OK(t, err)
	o := chaos.Options{For: 3 * time.Second, Pace: 20 * time.Millisecond, Clients: 3, Schedule: schedule}
	o.Operations = []string{"CreateAlias", "DeleteAlias", "UpdateKeyDescription", "DescribeKey", "EnableKey"}
	o.History = filepath.Join(t.TempDir(), "run.jsonl")
	report, _ := runInTwoRegions(t, true, o, nil) // which must pass

	h := readRecording(t, o.History)
	if len(h.Injected) == 0 {
		t.Error("no error counts as made up")
	}
	if !slices.ContainsFunc(h.Entries, func(e history.Entry) bool { return e.Injected == "lost-response" }) {
		t.Error("no lost attempt counts as a write of its own")
	}

	isSpared := func(e history.Entry) bool {
		duringRules := e.Start > report.LoadBegin+int64(time.Second) && e.End < report.LoadEnd-int64(time.Second)
		return duringRules && e.Operation == "DescribeKey" && e.Outcome == history.OK && e.Request.Key != ""
	}
	i := slices.IndexFunc(h.Entries, isSpared)
	if i < 0 {
		t.Fatal("no DescribeKey succeeded during the rules")
	}
	for name, edit := range map[string]func(*history.Entry){
		"a description that nobody wrote": func(e *history.Entry) { e.Response.Description = "never written" },
		"the rule's error, without a hit": func(e *history.Entry) {
			e.Outcome, e.Code = history.Rejected, "DisabledException"
			e.Response = history.Response{}
		},
	} {
		edited := *h
		edited.Entries = slices.Clone(h.Entries)
		edit(&edited.Entries[i])
		if !slices.ContainsFunc(clients.CheckAll(&edited, clients.Options{}), isViolated) {
			t.Errorf("%s passes", name)
		}
	}

	// Without its hits, the recording proves nothing, but neither does it show a violation.
	for _, e := range h.Injected {
		e.Injected = ""
		h.Entries = append(h.Entries, e)
	}
	h.Injected = nil
	h.Entries = slices.DeleteFunc(h.Entries, func(e history.Entry) bool { return e.Injected != "" })
	h.Marks = append(h.Marks, history.Mark{Text: history.HitsMissed})
	verdicts := clients.CheckAll(h, clients.Options{})
	if verdicts[0].Undecided != history.HitsMissed || slices.ContainsFunc(verdicts, isViolated) {
		t.Errorf("after missed hits, got the verdicts %v, want only the first to be undecided", verdicts)
	}
}

func isViolated(v clients.Verdict) bool { return v.Violation != "" }
