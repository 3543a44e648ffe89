package survival

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// follow returns a tracker that follows log until the test ends.
func follow(t *testing.T, log *rules.Log) *tracker {
	tr := trackerOf(func(_ context.Context, f rules.Filter) (list controlapi.Calls, _ error) {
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
		if tr.count() != 5 || tr.home != west || !tr.uses(east) || tr.uses(south) {
			t.Errorf("%d requests, beginning in %s", tr.count(), tr.home)
		}
	})
}

func TestSilenceLastsUntilTheProgramHasReacted(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		region             string // that falls silent
		timeout            time.Duration
		failsOver          bool
		wantFor, wantWaits time.Duration
	}{
		"timeout and failover": {east, 2 * time.Second, true, 3 * time.Second, 2 * time.Second},
		"no timeout":           {east, never, true, 16 * time.Second, 15 * time.Second},
		"no failover":          {east, 2 * time.Second, false, 16 * time.Second, 2 * time.Second},
		"an unused Region":     {south, never, true, minOutage, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log rules.Log
			tr := follow(t, &log)
			log.Append(decryptIn(east), succeeded, time.Now())
			<-tr.began
			// While the fault lasts, a client starts after a second, and keeps trying us-east-1 first.
			inject := func(ctx context.Context, f chaos.Fault) injection {
				sleepUntil(ctx, time.Now().Add(time.Second))
				for ctx.Err() == nil && c.region == east {
					release := log.Hold(decryptIn(east), rules.Response{Injected: rules.Outage}, time.Now())
					sleepUntil(ctx, time.Now().Add(c.timeout))
					release()
					if c.failsOver {
						log.Append(decryptIn(west), succeeded, time.Now())
					}
				}
				sleepUntil(ctx, time.Now().Add(f.For))
				return injection{Fault: f}
			}
			result := holdSilence(t.Context(), schedule(t, "0s outage "+c.region+" mode hang for 15s")[0], tr, inject)
			var waited time.Duration
			all, _ := tr.since(0)
			for _, r := range all {
				waited = max(waited, r.end-r.start)
			}
			const polls = 5 * pollInterval
			if result.For < c.wantFor || result.For > c.wantFor+polls || (waited-c.wantWaits).Abs() > polls {
				t.Errorf("%s: lasted %v with a wait of %v, want %v and %v", name, result.For, waited, c.wantFor, c.wantWaits)
			}
		})
	}
}

func TestSilenceOver(t *testing.T) {
	const gaveUp = "1-2 east held; 2 west ok;"
	for _, c := range []struct {
		requests string
		now      time.Duration
		want     bool
	}{
		{"1 west ok", 14 * time.Second, false},
		{"1 west ok", 15 * time.Second, true},
		{"0-0.5 east held; 0.5 west ok", time.Second, false},
		{gaveUp + "2.1-3 east waiting", 3 * time.Second, true},
		{gaveUp + "1.1-3 east waiting", 3 * time.Second, false},       // another client, without a timeout
		{gaveUp + "2.1-3 east waiting Sign", 3 * time.Second, false},  // another operation
		{gaveUp + "2.1-2.5 east held Sign", 3 * time.Second, false},   // that has not failed over
		{gaveUp + "3-17 east waiting Sign", 17 * time.Second, false},  // gets its own 15 seconds
		{gaveUp + "3-18 east waiting Sign", 18 * time.Second, true},   // and no more
		{"1-2 east held; 1.5 west ok", 3 * time.Second, false},        // not a reaction
		{"1-2 east held; 2.5 west not-found", 3 * time.Second, false}, // in vain
	} {
		s := summarizeSilence(requests(t, c.requests), east)
		if got := s.over(0, c.now, DefaultHangLimit, DefaultHangLimit); got != c.want {
			t.Errorf("%s at %v: over is %t", c.requests, c.now, got)
		}
	}
}

func TestPastOpening(t *testing.T) {
	f := schedule(t, firstFails)[0]
	for _, c := range []struct {
		requests       string
		now            time.Duration
		past, absorbed bool
	}{
		{"0 east ok; 1 east error; 2 east ok", time.Minute, false, false},
		{"0 east throttled; 1 east ok Sign", 3 * time.Second, false, false},
		{"0 east throttled", 4 * time.Second, true, false},
		{"0 east throttled; 1 east ok", time.Second, true, true},
		{"0 east throttled; 1 west ok; 2 east ok", 2 * time.Second, true, false},
	} {
		if past, absorbed := pastOpening(f, requests(t, c.requests), c.now); past != c.past || absorbed != c.absorbed {
			t.Errorf("%s at %v: past %t, absorbed %t", c.requests, c.now, past, absorbed)
		}
	}
}

func TestTrackerConvertsTheLog(t *testing.T) {
	now := time.Now()
	tr := trackerOf(func(_ context.Context, f rules.Filter) (controlapi.Calls, error) {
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
	if r.Requests != 3 || r.Failed != 2 || r.Missed != 3 || r.end != 5*time.Second || !r.zero.Equal(now) {
		t.Fatalf("got %+v", r)
	}
	first, slow, retry := r.trace.requests[0], r.trace.requests[1], r.trace.requests[2]
	if slow.key != "k" || slow.err != noResponse || slow.invocation != 0 {
		t.Errorf("got %+v", slow.outcome)
	}
	if retry.err != "Bad Gateway" || retry.invocation == 0 || retry.invocation != first.invocation {
		t.Errorf("got %+v", retry.outcome)
	}
}

func TestOnlyAFairOpeningEndsEarly(t *testing.T) {
	for attempts, want := range map[string]time.Duration{"fair": time.Second, "all": 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var log rules.Log
			tr := follow(t, &log)
			log.Append(decryptIn(east), rules.Response{Status: 500, Injected: rules.Error}, time.Now())
			time.AfterFunc(time.Second, func() { log.Append(decryptIn(east), succeeded, time.Now()) })
			<-tr.began
			result := awaitOpening(t.Context(), schedule(t, "0s error us-east-1 count 1 for 9s attempts "+attempts)[0], tr)
			if (result.end-want).Abs() > 3*pollInterval || result.undoing != result.end || result.absorbed != (attempts == "fair") {
				t.Errorf("attempts %s: got %+v, want an end at %v", attempts, result, want)
			}
			time.Sleep(time.Second)
		})
	}
}
