package survival

import (
	"strings"
	"testing"
)

func TestRejectedRequests(t *testing.T) {
	found := newTrace(requests(t, "0 east ok; 1 west not-found; 2 west not-found Sign")).rejectedRequests(nil)
	const want = "At 1.00 s, Decrypt for mrk-1 went to eu-west-1: NotFoundException."
	if len(found) != 2 || found[0].Evidence != want {
		t.Errorf("got %+v, want the first mistake with %q", found, want)
	}
	for _, text := range []string{"0 west ok; 1 east ok; 2 west not-found", "0 east down; 1 west not-found"} {
		if found := newTrace(requests(t, text)).rejectedRequests(nil); found != nil {
			t.Errorf("requests %q: mistakes = %+v, want none", text, found)
		}
	}
}

func TestRejectedFailoverIsAlwaysAMistake(t *testing.T) {
	const healthy = "0 east ok; 0.1 east ok =mrk-2; 4 east down; 4.1 west ok; "
	for requests, want := range map[string]string{
		"2 east down =mrk-2; 2.1 east down; 2.2 west ok; 2.3 west not-found =mrk-2": "no-replica",
		"2 east down =mrk-2; 2.1 west not-found =alias/standby":                     "failover-rejected",
		"0.5 east denied =mrk-2; 2 east down =mrk-2; 2.1 west denied =mrk-2":        "",
		"12 east ok; 13 west denied":                                                "",
	} {
		r := testRun{faults: eastFails, requests: healthy + requests, options: Options{Check: "true"}}.report(t)
		var ids []string
		for _, m := range r.Mistakes {
			ids = append(ids, m.ID)
		}
		if r.Verdict != Passed || strings.Join(ids, " ") != want {
			t.Errorf("%s: want a pass and the mistake %q: %s", requests, want, r)
		}
	}
}
