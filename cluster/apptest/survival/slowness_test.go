package survival

import (
	"strings"
	"testing"
	"time"
)

func TestSlownessIsInconclusive(t *testing.T) {
	const (
		isolated = "1s isolate us-east-1/leader for 5s;"
		killed   = "1s kill us-east-1 for 1s"
	)
	limited := Options{Plan: Plan{MaxOutage: 2500 * time.Millisecond}}
	oneNode := func(r *Report) { r.shape.Nodes = 1 }
	for name, c := range map[string]struct {
		run  testRun
		want Verdict
	}{
		"a timeout":         {testRun{faults: isolated, requests: "1-4 east canceled", exit: 1}, Inconclusive},
		"a slow response":   {testRun{faults: isolated, requests: "1-4 east ok", options: limited}, Inconclusive},
		"a tolerated one":   {testRun{faults: isolated, requests: "1-4 east ok"}, Passed},
		"a normal election": {testRun{faults: isolated, requests: "1-2 east canceled", exit: 1}, ProgramFailed},
		"a Region's one node": {
			testRun{faults: isolated, requests: "1-4 east canceled", exit: 1, change: oneNode}, ProgramFailed,
		},
		"an injected delay": {
			testRun{faults: "1s latency us-east-1 by 3s for 5s", requests: "1-4.1 east delayed", options: limited},
			ProgramFailed,
		},
		"a slow failover target": {
			testRun{faults: eastFails, requests: "2 east down; 2.1-6 west ok", exit: 1, end: 7 * time.Second}, Inconclusive,
		},
		"an outage that is too long anyway": {
			testRun{faults: eastFails, requests: "2 east down; 5-9 west ok", options: limited}, ProgramFailed,
		},
		"concurrent stalls": {
			testRun{faults: eastFails, requests: "2 east down; 5-9 west ok; 5-9 west ok", options: limited}, ProgramFailed,
		},
		"a slow restart": {testRun{
			faults: killed, requests: "1-4 east no-node; 4-7 east no-node; 7-10 east no-node", exit: 1, restart: 18 * time.Second,
		}, Inconclusive},
		"a crash before it": {
			testRun{faults: killed, requests: "1-4 east no-node", exit: 1, restart: 18 * time.Second}, ProgramFailed,
		},
		"a missing retry": {testRun{
			faults: isolated + "4s error us-east-1 for 5s", requests: "1-4 east canceled; 4 east ok; 6-7 east error", exit: 1,
		}, ProgramFailed},
		"after a tolerated error": {testRun{
			faults: firstRequestThrottled, requests: "0 east throttled #a; 5-8 east canceled #b", exit: 1, end: 8 * time.Second,
		}, Inconclusive},
		"long before the exit": {testRun{faults: isolated, requests: "1-4 east ok", exit: 1}, ProgramFailed},
		"beside a real outage": {testRun{
			faults: eastFails, requests: "2 east down; 8 west ok; 20-23 east canceled", exit: 1, options: limited,
		}, ProgramFailed},
	} {
		c.run.requests = "0.5 east ok;" + c.run.requests
		r := c.run.report(t)
		if r.Verdict != c.want || strings.Contains(r.Summary, "the machine is busy") != (c.want == Inconclusive) {
			t.Errorf("%s: want %s:%s", name, c.want, r)
		}
	}
}

func TestSlownessIsNotBlamedOnAToleratedRejection(t *testing.T) {
	const requests = "0 east ok; 0.1 west denied; 5-8 east canceled"
	r := testRun{faults: firstRequestThrottled, requests: requests, exit: 1}.report(t)
	if r.Verdict != Inconclusive || len(r.Mistakes) > 0 {
		t.Errorf("want no mistake in:%s", r)
	}
}
