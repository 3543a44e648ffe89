package survival

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// follow returns a tracker that follows log until the test ends.
func follow(t *testing.T, log *rules.Log) *tracker {
	tr := newTracker(func(_ context.Context, f rules.Filter) (list controlapi.Calls, _ error) {
		list.Calls, list.Dropped = log.Calls(f)
		list.Held = log.Held()
		return list, nil
	}, log.Last())
	var follower sync.WaitGroup
	follower.Go(func() { tr.follow(t.Context()) })
	t.Cleanup(follower.Wait)
	return tr
}

func decryptIn(region string) *rules.Request {
	return &rules.Request{Operation: "Decrypt", Region: region}
}

var succeeded = rules.Response{Status: 200}

func TestTracker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log rules.Log
		log.Append(decryptIn(south), succeeded, time.Now()) // before the run
		tr := follow(t, &log)
		send := func(req *rules.Request, resp rules.Response, wantFailing bool) {
			t.Helper()
			log.Append(req, resp, time.Now())
			time.Sleep(time.Second)
			if tr.failing() != wantFailing {
				t.Errorf("after %s with status %d: failing is %t", req.Operation, resp.Status, !wantFailing)
			}
		}
		notFound := rules.Response{Status: 400, Error: &kmsapi.Error{Code: kmsapi.NotFoundException}}
		send(&rules.Request{Operation: "Sign", Region: south, InvocationID: chaos.LoadPrefix}, rules.Response{}, false)
		send(decryptIn(west), notFound, false)
		send(decryptIn(west), rules.Response{Status: 503}, true)
		send(decryptIn(east), notFound, true)
		send(&rules.Request{Operation: "Sign", Region: east}, succeeded, true)
		send(decryptIn(east), succeeded, false)
		if tr.count() != 5 {
			t.Errorf("number of requests = %v, want 5", tr.count())
		}
		if tr.firstRegion != west {
			t.Errorf("home Region = %q, want %q", tr.firstRegion, west)
		}
		if !tr.presenceIn(west).away {
			t.Errorf("the program counts as present in %s, want it away", west)
		}
		if got := tr.presenceIn(south).maxWorkRank; got != 0 {
			t.Errorf("work in an unused Region = %v, want 0", got)
		}
	})
}

func TestTrackerConvertsTheLog(t *testing.T) {
	now := time.Now()
	tr := newTracker(func(_ context.Context, f rules.Filter) (controlapi.Calls, error) {
		if f.After > 0 {
			return controlapi.Calls{}, nil
		}
		return controlapi.Calls{Dropped: 3, Calls: []rules.Call{
			{Seq: 1, Time: now, Status: 200, InvocationID: "a"},
			{Seq: 2, Time: now.Add(2 * time.Second), Status: 502, InvocationID: "a"},
			{Seq: 3, Time: now.Add(time.Second), LatencyMs: 4000, ImpliedKey: "k"},
		}}, nil
	}, 0)
	for range 2 {
		if err := tr.poll(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	r := newReport(&Options{})
	r.observe(tr, nil, now.Add(3*time.Second))
	if r.Requests != 3 {
		t.Fatalf("Requests = %v, want 3", r.Requests)
	}
	if r.Failed != 2 {
		t.Fatalf("Failed = %v, want 2", r.Failed)
	}
	if r.Missed != 3 {
		t.Fatalf("Missed = %v, want 3", r.Missed)
	}
	if r.end != 5*time.Second {
		t.Fatalf("end of the run = %v, want %v", r.end, 5*time.Second)
	}
	if !r.firstRequestAt.Equal(now) {
		t.Fatalf("start of the run = %v, want %v", r.firstRequestAt, now)
	}
	first, slow, retry := r.trace.requests[0], r.trace.requests[1], r.trace.requests[2]
	if slow.key != "k" {
		t.Errorf("the slow request's key = %q, want k", slow.key)
	}
	if slow.err != noResponse {
		t.Errorf("the slow request's error = %q, want %q", slow.err, noResponse)
	}
	if slow.invocation != 0 {
		t.Errorf("the slow request's invocation = %v, want 0", slow.invocation)
	}
	if retry.err != "Bad Gateway" {
		t.Errorf("the retry's error = %q, want %q", retry.err, "Bad Gateway")
	}
	if retry.invocation == 0 {
		t.Error("the retry has no invocation")
	}
	if retry.invocation != first.invocation {
		t.Errorf("the retry's invocation = %v, want %v", retry.invocation, first.invocation)
	}
}

func TestOnlyASurvivableInitialFaultEndsEarly(t *testing.T) {
	for attempts, want := range map[string]time.Duration{"fair": time.Second, "all": 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var log rules.Log
			tr := follow(t, &log)
			log.Append(decryptIn(east), rules.Response{Status: 500, Injected: rules.Error}, time.Now())
			time.AfterFunc(time.Second, func() { log.Append(decryptIn(east), succeeded, time.Now()) })
			<-tr.began
			result := awaitInitial(t.Context(), schedule(t, "0s error us-east-1 count 1 for 9s attempts "+attempts)[0], tr)
			if (result.end-want).Abs() > 3*pollInterval || result.undoing != result.end || !result.absorbed {
				t.Errorf("attempts %s: got %+v, want an end at %v", attempts, result, want)
			}
			time.Sleep(time.Second)
		})
	}
}

// A service must not be stopped while one of its calls is in backoff, even if its other calls succeed again.
func TestTrackerExpectsRetries(t *testing.T) {
	failure := rules.Call{InvocationID: "a", Status: 500, Error: "KMSInternalException", MaxAttempts: 100}
	last := rules.Call{InvocationID: "a", Status: 500, Error: "KMSInternalException", MaxAttempts: 2}
	for name, c := range map[string]struct {
		calls []rules.Call
		until time.Duration // 0 if no retry is expected
	}{
		"a first attempt":        {[]rules.Call{failure}, 2 * time.Second},
		"another call's success": {[]rules.Call{failure, failure, {InvocationID: "b", Status: 200}}, 4 * time.Second},
		"many attempts":          {slices.Repeat([]rules.Call{failure}, 70), maxSDKBackoff},
		"a successful retry":     {calls: []rules.Call{failure, {InvocationID: "a", Status: 200}}},
		"the last attempt":       {calls: []rules.Call{last, last}},
		"a rejection":            {calls: []rules.Call{{InvocationID: "a", Status: 400, Error: "NotFoundException"}}},
		"no invocation ID":       {calls: []rules.Call{{Status: 500, Error: "KMSInternalException"}}},
	} {
		tr := newTracker(nil, 0)
		for _, call := range c.calls {
			tr.add(call, false)
		}
		tr.polled = tr.firstRequestAt.Add(c.until)
		if got, want := tr.mayRetry(), c.until > 0; got != want {
			t.Errorf("%s: after %v, mayRetry = %t, want %t", name, c.until, got, want)
		}
		tr.polled = tr.polled.Add(time.Second)
		if tr.mayRetry() {
			t.Errorf("%s: a retry is still expected a second after %v", name, c.until)
		}
	}
}
