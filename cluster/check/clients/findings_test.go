package clients

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// sequentialHistory returns a history in which request i lasts from time 10*i+1 to 10*i+2.
func sequentialHistory(entries ...history.Entry) *history.History {
	for i := range entries {
		entries[i].Start = int64(10*i + 1)
		entries[i].End = int64(10*i + 2)
	}
	return historyOf(entries...)
}

// onKey returns a successful request for the key "k". Its response shows the state, unless that is empty.
func onKey(operation, state string) history.Entry {
	e := call("c", "us-east-1", "", operation, 0, 0, history.Request{Key: "k"}, history.Response{})
	if state != "" {
		e.Response = history.Response{Key: "k", State: state}
	}
	return e
}

func TestVerdictNamesWrittenKeyWithoutOrigin(t *testing.T) {
	create, disable := onKey("CreateKey", "Enabled"), onKey("DisableKey", "")
	resetBetween := func(first, second history.Entry) *history.History {
		h := sequentialHistory(first, second)
		h.Marks = []history.Mark{{Text: "reset", Kind: history.KindReset, At: 4, Until: 5}}
		return h
	}
	unread := []string{"not judged: the starting state of key k: it was not read, so a write without effect can go unnoticed"}
	for name, tc := range map[string]struct {
		history *history.History
		want    []string
	}{
		"a new key":                {sequentialHistory(create, disable), nil},
		"a key that is only read":  {sequentialHistory(onKey("DescribeKey", "Enabled")), nil},
		"an older key":             {sequentialHistory(disable), unread},
		"a key that a reset seeds": {resetBetween(create, disable), unread},
		"a key counts once":        {resetBetween(disable, disable), unread},
	} {
		if got := Linearizable(tc.history, Options{}).Coverage.Caveats; !slices.Equal(got, tc.want) {
			t.Errorf("%s: got the caveats %q, want %q", name, got, tc.want)
		}
	}
}

func TestResponseIsWrongOnlyOnEvidence(t *testing.T) {
	create, disable := onKey("CreateKey", "Enabled"), onKey("DisableKey", "")
	on, off := onKey("DescribeKey", "Enabled"), onKey("DescribeKey", "Disabled")
	noResponse := disable
	noResponse.Outcome = history.Unknown
	primaryIn := func(region, replica string) history.Entry {
		e := on
		e.Region = region
		e.Response.MultiRegion = true
		e.Response.Primary = region
		e.Response.Replicas = []string{replica}
		return e
	}
	diverged := sequentialHistory(primaryIn("us-east-1", "eu-west-1"), primaryIn("eu-west-1", "us-east-1"))
	diverged.Marks = []history.Mark{{Text: history.Quiet}}

	for name, tc := range map[string]struct {
		history     *history.History
		lastIsWrong bool
	}{
		"a read misses a write":                        {sequentialHistory(create, disable, on), true},
		"a read misses a write that another saw":       {sequentialHistory(create, disable, off, on), true},
		"two reads of an older key disagree":           {sequentialHistory(off, on), false},
		"two reads disagree about an unanswered write": {sequentialHistory(create, noResponse, off, on), false},
		"two Regions disagree":                         {diverged, false},
	} {
		violations := slices.DeleteFunc(CheckAll(tc.history, Options{}), Verdict.OK)
		if len(violations) == 0 {
			t.Errorf("%s: no violation", name)
		}
		for _, v := range violations {
			want := 0
			if tc.lastIsWrong {
				want = len(v.Example)
			}
			if v.Wrong != want {
				t.Errorf("%s: the wrong response is number %d, want %d:\n%s", name, v.Wrong, want, v)
			}
		}
	}
}
