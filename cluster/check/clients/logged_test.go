package clients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const loggedRegion = "us-east-1"

// attempt returns a DisableKey that runs from time start to start+1. code is "" for a success, and "?" for no response.
func attempt(start int64, requestID, key, code string) history.Entry {
	e := call("c", loggedRegion, "", "DisableKey", start, start+1, history.Request{Key: "k"}, history.Response{})
	e.RequestID = requestID
	e.Idempotency = key
	e.Session = fmt.Sprintf("%s.1.%d", loggedRegion, start)
	switch code {
	case "":
	case "?":
		e.Outcome = history.Unknown
	case kmsapi.ThrottlingException:
		e.Outcome, e.Code = history.Unknown, code
	default:
		e.Outcome, e.Code = history.Rejected, code
	}
	return e
}

// executed returns a command that was logged after the given minutes of Region time.
func executed(minutes int64, requestID, key string) writelog.Command {
	return writelog.Command{Seq: uint64(minutes + 1), Date: minutes * 60_000, RequestID: requestID, Idempotency: key}
}

func logMark(at int64, commands ...writelog.Command) history.Mark {
	read := &writelog.Read{Commands: commands, Through: loggedRegion + ".1.99"}
	return history.Mark{At: at, Place: loggedRegion, Log: read}
}

func loggedHistory(entries []history.Entry, marks ...history.Mark) *history.History {
	return &history.History{Header: history.Header{Format: 1, Detail: 3}, Entries: entries, Marks: marks}
}

func TestLoggedRule(t *testing.T) {
	type entries = []history.Entry
	type marks = []history.Mark
	const (
		rejected = kmsapi.DisabledException
		passed   = "ok"
		missing  = "is missing from the event log"
		twice    = "was executed twice"
		present  = "is in log record"
	)
	changed := func(m history.Mark, change func(*history.Mark)) history.Mark {
		change(&m)
		return m
	}
	from := func(seq uint64) func(*history.Mark) { return func(m *history.Mark) { m.Log.From = seq } }
	span := func(kind string, at, until int64) history.Mark { return history.Mark{Kind: kind, At: at, Until: until} }
	advance := func(at int64, by time.Duration) history.Mark {
		return history.Mark{Kind: history.KindClock, At: at, By: by}
	}
	one := entries{attempt(10, "a", "K", "")}
	two := entries{attempt(10, "a", "K", ""), attempt(20, "b", "L", "")}
	retried := entries{attempt(10, "a", "K", "?"), attempt(20, "b", "K", "")}
	rejectedWrite := entries{attempt(10, "a", "K", rejected)}
	a, b := executed(0, "a", "K"), executed(0, "b", "L")
	failedAdvance := changed(advance(1, time.Hour), func(m *history.Mark) { m.Failed = true })
	rejectedThenWritten := entries{rejectedWrite[0], two[1]}
	lateRetried := attempt(20, "b", "L", "")
	lateRetried.Retry = true
	sentByClient := attempt(10, "b", "K", "")
	sentByClient.EarlierIDs = []string{"a"}
	throttledFirst := sentByClient
	throttledFirst.ThrottledIDs = []string{"a"}
	const engineError = kmsapi.KMSInvalidStateException
	retry := func(code string) history.Entry { return attempt(20, "b", "K", code) }
	rejectedInOne := retry(engineError)
	rejectedInOne.EarlierIDs = []string{"a"}
	injectedRetry := retry(engineError)
	injectedRetry.Injected = "error"
	lateWrite := a
	lateWrite.Seq = 21

	for name, tc := range map[string]struct {
		entries entries
		marks   marks
		want    string // in the violation, or the reason for not judging
	}{
		"executed once":           {one, marks{logMark(90, a)}, passed},
		"dropped":                 {one, marks{logMark(90)}, missing},
		"dropped under faults":    {one, marks{span("lag", 0, 50), span("partition", 0, 50), logMark(90)}, missing},
		"doubled":                 {one, marks{logMark(90, a, executed(14, "a", ""))}, twice},
		"doubled, never answered": {entries{attempt(10, "", "K", "?")}, marks{logMark(90, a, executed(0, "a", ""))}, twice},
		"no response, no effect":  {entries{attempt(10, "a", "K", "?")}, marks{logMark(90)}, passed},
		"no invocation IDs": {
			entries{attempt(10, "a", "", "?"), attempt(20, "b", "", "")},
			marks{logMark(90, executed(0, "a", ""), executed(0, "b", ""))},
			passed,
		},

		"retry gets the stored response": {retried, marks{logMark(90, a)}, passed},
		"retry of an unrecorded attempt": {retried[1:], marks{logMark(90, a)}, passed},
		"retry executed again":           {retried, marks{logMark(90, a, executed(0, "b", ""))}, twice},
		"retry within one entry":         {entries{sentByClient}, marks{logMark(90, executed(0, "a", ""), executed(0, "b", ""))}, twice},
		"retry after 15 minutes":         {retried, marks{logMark(90, a, executed(15, "b", "K"))}, lateRetry},

		"rejected and absent":    {rejectedWrite, marks{logMark(90)}, passed},
		"rejected but executed":  {rejectedWrite, marks{logMark(90, a)}, present},
		"throttled but executed": {entries{attempt(10, "a", "K", kmsapi.ThrottlingException)}, marks{logMark(90, a)}, present},
		"throttled, then stored": {entries{throttledFirst}, marks{logMark(90, a)}, present},
		"throttled, then run":    {entries{throttledFirst}, marks{logMark(90, executed(0, "b", "K"))}, passed},
		"rejected after an hour": {rejectedWrite, marks{advance(10, time.Hour), logMark(90, a)}, lateRetry},
		"rejected after a minute": {
			rejectedWrite, marks{advance(10, time.Minute), logMark(90, a)}, present,
		},

		"rejected retry":              {entries{one[0], retry(engineError)}, marks{logMark(90, a)}, present},
		"rejected retry, no response": {entries{retried[0], retry(engineError)}, marks{logMark(90, a)}, present},
		"rejected retry in one entry": {entries{rejectedInOne}, marks{logMark(90, a)}, present},
		"throttled retry":             {entries{one[0], retry(kmsapi.ThrottlingException)}, marks{logMark(90, a)}, passed},
		"expired credentials":         {entries{one[0], retry(kmsapi.ExpiredTokenException)}, marks{logMark(90, a)}, passed},
		"injected error":              {entries{one[0], injectedRetry}, marks{logMark(90, a)}, passed},
		"late write after its retry":  {entries{retried[0], retry(engineError)}, marks{logMark(90, lateWrite)}, passed},
		"rejected, then executed": {
			entries{attempt(10, "b", "K", engineError), attempt(20, "a", "K", "")}, marks{logMark(90, a)}, passed,
		},
		"rejected retry after an hour": {
			entries{one[0], retry(engineError)}, marks{advance(15, time.Hour), logMark(90, a)}, lateRetry,
		},

		"failed advance, no later write": {rejectedWrite, marks{failedAdvance, logMark(90, a)}, lateRetry},
		"failed advance, not applied before a later write": {
			rejectedThenWritten, marks{failedAdvance, logMark(90, a, executed(14, "b", "L"))}, present,
		},
		"failed advance, applied before a later write": {
			rejectedThenWritten, marks{failedAdvance, logMark(90, a, executed(15, "b", "L"))}, lateRetry,
		},
		"failed advance, concurrent write": {
			entries{rejectedWrite[0], attempt(11, "b", "L", "")}, marks{failedAdvance, logMark(90, a, b)}, lateRetry,
		},
		"failed advance, later retry of an earlier write": {
			entries{rejectedWrite[0], attempt(20, "c", "L", "")}, marks{failedAdvance, logMark(90, a, b)}, lateRetry,
		},
		"failed advance, undone by a restore": {
			rejectedThenWritten, marks{failedAdvance, span(history.KindRestore, 14, 15), logMark(90, a, b)}, lateRetry,
		},
		"fixed IDs": {
			rejectedWrite, marks{changed(logMark(90, a), func(m *history.Mark) { m.Log.FixedIDs = true })}, sharedID,
		},

		"earlier release":       {entries{attempt(10, "", "", "")}, nil, noIdentifiers},
		"no read":               {one, nil, logUnread},
		"read before the write": {one, marks{logMark(5)}, logUnread},
		"read for later writes": {one, marks{changed(logMark(90), func(m *history.Mark) { m.Since = 50 })}, logUnread},
		"unfinished read":       {one, marks{changed(logMark(90), func(m *history.Mark) { m.Log.Through = "" })}, logUnread},
		"read in two marks": {
			two, marks{changed(logMark(90, a), func(m *history.Mark) { m.Log.Through = "" }), logMark(90, b)}, passed,
		},
		"lost after a read": {one, marks{logMark(50, a), logMark(90)}, missing},
		"last read failed": {
			one, marks{logMark(50, a), {At: 90, Place: loggedRegion, Log: &writelog.Read{Error: "no leader"}}}, "no leader",
		},

		"before the first record":  {one, marks{changed(logMark(90), from(11))}, logTruncated},
		"after the first record":   {two, marks{changed(logMark(90), from(11))}, "request b, but " + missing},
		"retry of archived record": {entries{one[0], lateRetried}, marks{changed(logMark(90), from(11))}, logTruncated},

		"read before a reset":   {one, marks{span("reset", 40, 60), logMark(50, a), logMark(90)}, passed},
		"lost before a reset":   {one, marks{span("reset", 40, 60), logMark(50)}, missing},
		"unread before a reset": {one, marks{span("reset", 40, 60), logMark(90)}, logUnread},
		"during a reset":        {one, marks{span("reset", 5, 60), logMark(90)}, logReset},
		"lost after a reset":    {one, marks{span("reset", 1, 5), logMark(90)}, missing},
		"overlapping resets":    {one, marks{span("reset", 5, 60), span("reset", 50, 95), logMark(55)}, logReset},

		"before a recovery":      {two, marks{span("recover", 40, 60), logMark(90, a)}, logRestored},
		"after a recovery":       {one, marks{span("recover", 1, 5), logMark(90)}, missing},
		"a later write survived": {two, marks{span("recover", 40, 60), logMark(90, b)}, missing},
		"recovery between them":  {two, marks{span("recover", 14, 16), logMark(90, b)}, logRestored},
		"another Region's recovery": {
			one, marks{{Kind: "recover", Place: "eu-west-1", At: 40, Until: 60}, logMark(90)}, missing,
		},
		"unknown faults": {one, marks{span(history.KindBypass, 40, 60), logMark(90)}, logRestored},
	} {
		v := checkLogged(loggedHistory(tc.entries, tc.marks...))
		got := v.Violation
		if got == "" {
			got = strings.Join(v.Notes, "; ")
		}
		if got == "" {
			got = passed
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestLoggedViolationShowsAttempts(t *testing.T) {
	entries := []history.Entry{attempt(10, "a", "K", "?"), attempt(20, "b", "K", ""), attempt(30, "c", "L", "")}
	for i := range entries {
		entries[i].Line = i + 2
	}
	v := checkLogged(loggedHistory(entries, logMark(90)))

	const want = "DisableKey of key k in us-east-1 was acknowledged as request b, but is missing from the event log " +
		"(lines 2, 3)"
	if diff := cmp.Diff(Tally{"DisableKey": 2}, v.Violations); diff != "" {
		t.Errorf("the counts differ (-want +got):\n%s", diff)
	}
	if v.Violation != want {
		t.Errorf("the violation is %q, want %q", v.Violation, want)
	}
	if diff := cmp.Diff(entries[:2], v.Example); diff != "" {
		t.Errorf("the example differs (-want +got):\n%s", diff)
	}
	if v.Wrong != 2 {
		t.Errorf("the wrong response is number %d, want 2", v.Wrong)
	}
}

func TestSummaryCountsWrites(t *testing.T) {
	var entries []history.Entry
	var commands []writelog.Command
	for i, operation := range []string{"CreateKey", "CreateKey", "ReplicateKey", "EnableKey", "DisableKey", "DisableKey"} {
		e := attempt(int64(10*i), fmt.Sprint(i), "", "")
		e.Operation = operation
		entries = append(entries, e)
		commands = append(commands, executed(0, e.RequestID, ""))
	}
	entries[4].Region = "eu-west-1" // whose log was not read
	entries = append(entries, attempt(60, "rejected", "", kmsapi.DisabledException))
	scheduled := history.ScheduledFault{Kind: "lag"}
	ended := history.ScheduledFault{Kind: "lag", Ended: true}
	h := loggedHistory(entries, logMark(90, commands...),
		history.Mark{Kind: history.KindLag, Until: 90},
		history.Mark{Kind: "partition", At: 10, Until: 12},
		scheduled.Mark(19), scheduled.Mark(19), ended.Mark(19), ended.Mark(25),
		history.Mark{Kind: "request", At: 50, Until: 70})

	v := checkLogged(h)
	const want = `CreateKey               2 acknowledged,    1 during a fault,     2 judged
ReplicateKey            1 acknowledged,    1 during a fault,     1 judged
UpdatePrimaryRegion     0 acknowledged,    0 during a fault,     0 judged
other writes            3 acknowledged,    1 during a fault,     2 judged
`
	if diff := cmp.Diff(want, Summary([]Verdict{v})); diff != "" {
		t.Errorf("the summary differs (-want +got):\n%s", diff)
	}
	if v.Checked != 6 {
		t.Errorf("checked %d writes, want 6", v.Checked)
	}
}

func TestLoggedFollowsOtherVerdicts(t *testing.T) {
	read := call("c", loggedRegion, "", "ListKeys", 1, 2, history.Request{}, history.Response{})
	for want, e := range map[string]history.Entry{"exits": read, "exits logged": attempt(1, "a", "", "")} {
		var names []string
		for _, v := range Join(CheckAll(loggedHistory([]history.Entry{e}), Options{}), Verdict{Checker: "exits"}) {
			names = append(names, v.Checker)
		}
		if got := strings.Join(names[len(checkers):], " "); got != want {
			t.Errorf("%s: the last verdicts are %q, want %q", e.Operation, got, want)
		}
	}
}

// BenchmarkLogged checks that the time and memory for each write do not grow with their number.
func BenchmarkLogged(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		var entries []history.Entry
		var commands []writelog.Command
		for i := range n {
			e := attempt(int64(i), fmt.Sprint("request ", i), fmt.Sprint("key ", i), "")
			entries = append(entries, e)
			commands = append(commands, executed(0, e.RequestID, e.Idempotency))
		}
		h := loggedHistory(entries, logMark(int64(n), commands...))
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				if v := checkLogged(h); v.Checked != n || !v.OK() {
					b.Fatal(v)
				}
			}
		})
	}
}

func TestProgressFollowsLogged(t *testing.T) {
	var got []string
	for _, v := range Join([]Verdict{{Checker: "fresh"}, {Checker: logged}}, Verdict{Checker: "logs"}, Verdict{Checker: "progress"}) {
		got = append(got, v.Checker)
	}
	if got, want := strings.Join(got, " "), "fresh logs logged progress"; got != want {
		t.Errorf("got the verdicts %q, want %q", got, want)
	}
}
