package explore

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/stale"
)

func TestStaleReadRespectsPrecautions(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const id = "stale-read:Encrypt,after=CreateAlias"
	change := func(f *fixture) { f.send(east, "CreateAlias", addAlias) }
	changeAndWait := func(f *fixture) {
		change(f)
		f.control("POST /converge", "{}")
	}
	for name, c := range map[string]struct {
		id      string
		command func(*fixture)
		want    string
	}{
		"none":            {id, change, "stale"},
		"marked":          {id, func(f *fixture) { f.marked(func() { change(f) }) }, "ruled out"},
		"converged":       {id, changeAndWait, "ruled out"},
		"other operation": {"stale-read:Decrypt", changeAndWait, "not reached"},
		"other Region":    {id + ",region=" + west, changeAndWait, "not reached"},
		"other change":    {"stale-read:Encrypt,after=DisableKey", changeAndWait, "not reached"},
		"failed wait": {id, func(f *fixture) {
			change(f)
			f.request(http.MethodPost, controlapi.Prefix+"/converge", `{"timeout": "soon"}`, http.StatusBadRequest)
		}, "stale"},
		"wait before a reset": {id, func(f *fixture) {
			f.createKey("{}")
			changeAndWait(f)
			f.control("POST /reset", "{}")
			change(f)
		}, "stale"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, testOptions(t, nil))
			r := f.start(c.id)
			c.command(f)
			got := "not reached"
			if r.ruledOut != "" {
				t.Error("the fault is ruled out before a request matches it")
			}
			if f.try(east, "Encrypt", encrypt).status != http.StatusOK {
				got = "stale"
			}
			if r.ruledOut != "" {
				got = "ruled out"
			}
			if got != c.want || (r.hits > 0) != (c.want == "stale") {
				t.Errorf("got %s after %d hits, want %s", got, r.hits, c.want)
			}
		})
	}
}

func TestRepeatedStaleReadLastsFivePollsAndMinStale(t *testing.T) {
	t.Parallel()
	for minStale, want := range map[time.Duration]string{0: ".xxxxx..", time.Hour: ".xxxxxxx"} {
		o := testOptions(t, nil)
		o.MinStale = minStale
		f := newFixture(t, o)
		r := f.start("stale-read:Encrypt,after=CreateAlias,repeat")
		f.send(east, "CreateAlias", addAlias)
		for range 7 {
			f.try(east, "Encrypt", encrypt)
		}
		wantText(t, hitPattern(r), want)
	}
}

func TestStaleReadNotesWhetherTheChangeWasSeen(t *testing.T) {
	hidden := []stale.Alternative{{BeforeSeq: 7, Age: time.Second}}
	for _, c := range []struct {
		earlier Call
		want    bool
	}{
		{Call{Status: 200, Region: east, alternatives: hidden}, true},
		{Call{Status: 0, Region: east, alternatives: hidden}, false},
		{Call{Status: 200, Region: east, alternatives: hidden, Faulted: true}, false},
		{Call{Status: 200, Region: west, alternatives: hidden}, false},
		{Call{Status: 200, Region: east, alternatives: []stale.Alternative{{BeforeSeq: 6}}}, false},
	} {
		r := newRecording(fault("stale-read:Sign"), nil)
		r.calls = []Call{c.earlier}
		r.noteOutcome(&Call{Region: east, Faulted: true, alternatives: hidden})
		if r.seen != c.want || r.lag != time.Second {
			t.Errorf("after %+v: seen is %t, and the lag %v", c.earlier, r.seen, r.lag)
		}
	}
}

func TestLastingErrorHitsAllAttemptsOfOneCall(t *testing.T) {
	t.Parallel()
	f := newFixture(t, testOptions(t, nil))
	r := f.start("lasting-error:GenerateRandom")
	f.control("POST /rules", `{"effect": "throttle", "count": 1}`)
	var statuses []int
	for id := range strings.FieldsSeq("a a b a a c") {
		f.invocationID = id
		statuses = append(statuses, f.try(east, "GenerateRandom", oneByte).status)
	}
	// The command's own rule throttles b, and the fourth attempt of a ends the SDK's retries.
	wantText(t, fmt.Sprint(hitPattern(r), statuses), "xx.xx.[500 500 400 500 400 200]")
}

func TestOutagePausesReplicationOnlyIfItMustBeSurvived(t *testing.T) {
	t.Parallel()
	for _, survive := range [][]string{nil, {west}} {
		o := replicated(t)
		o.SurviveOutage = survive
		f := newFixture(t, o)
		f.start("outage:" + west + ",skip=1")
		f.send(west, "GenerateRandom", oneByte)
		if f.isReplicationImpaired() {
			t.Error("replication stops before the outage")
		}
		for range maxSDKAttempts + 1 { // without an invocation ID, these are not the retries of one call
			if r := f.try(west, "GenerateRandom", oneByte); r.status != http.StatusInternalServerError {
				t.Errorf("got %v in the outage", r)
			}
		}
		if cut := f.isReplicationImpaired(); cut != (survive != nil) {
			t.Errorf("--survive-outage %v: replication is cut: %t", survive, cut)
		}
		f.send(east, "EnableKeyRotation", byID)
		must(t, f.end(t.Context()))
		if f.send(west, "GetKeyRotationStatus", byID).at("KeyRotationEnabled") != "true" {
			t.Error("the replica has not caught up after the outage")
		}
	}
}

func TestShortPageSparesListsThatFitOnePage(t *testing.T) {
	t.Parallel()
	f := newFixture(t, testOptions(t, nil))
	r := f.start("short-page:ListAliases")
	for _, body := range []string{byID, "{}", "{}"} {
		f.send(east, "ListAliases", body)
	}
	wantText(t, hitPattern(r), ".xx")
}

func TestLagDelaysTheFirstCallOfEachOperation(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	r := f.start("lag")
	f.send(east, "DescribeKey", byID)
	f.send(east, "EnableKeyRotation", byID)
	f.send(east, "EnableKeyRotation", byID)
	f.send(east, "RotateKeyOnDemand", byID)
	if f.send(west, "GetKeyRotationStatus", byID).at("KeyRotationEnabled") != "false" {
		t.Error("the replica has the change at once")
	}
	wantText(t, hitPattern(r), ".x.x.")
	if rotations := factsOf(f.finish().state, "rotation"); strings.Count(rotations, "a rotation") != 2 || f.isReplicationImpaired() {
		t.Errorf("the lag has not ended in both Regions: %q", rotations)
	}
}

func TestLaterCallsKeepAnObstacle(t *testing.T) {
	t.Parallel()
	f := newFixture(t, replicated(t))
	r := f.start("outage:us-east-1")
	r.injectErr = context.DeadlineExceeded // as if pausing replication had timed out
	f.try(east, "DescribeKey", byID)
	if r.hits != 1 || r.injectErr == nil {
		t.Errorf("after %d hits, the obstacle is %v", r.hits, r.injectErr)
	}
}

func TestSilentRegionCountsOnlyTheTimeThatTheCommandWaits(t *testing.T) {
	// Each action runs 10 s after a request to the silent Region, which is 5 s before the limit.
	type actions struct {
		giveUp, end func()
		send        func(region string, status int)
	}
	for name, c := range map[string]struct {
		act  func(actions)
		hang bool
	}{
		"keeps waiting":    {func(actions) {}, true},
		"fails elsewhere":  {func(a actions) { a.send(west, http.StatusBadRequest) }, true},
		"works elsewhere":  {func(a actions) { a.send(west, http.StatusOK) }, false},
		"gives up":         {func(a actions) { a.giveUp() }, false},
		"exits":            {func(a actions) { a.end() }, false},
		"waits for itself": {func(a actions) { a.giveUp(); go a.send("sa-east-1", http.StatusOK) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var expired atomic.Bool
				r := newRecording(fault("hang:"+east), nil)
				r.watchdog = watchdog{waitLimit: DefaultHangLimit, runLimit: 2 * time.Hour, stop: func(error) { expired.Store(true) }}
				s := &server{options: new(Options), setup: setup{begun: true}, active: r}
				must(t, s.startFault(t.Context(), r))
				_, err := s.rules.Add(rules.Rule{Effect: rules.Outage, Mode: rules.ModeHang, Region: "sa-east-1"})
				must(t, err)

				ctx, giveUp := context.WithCancel(t.Context())
				defer giveUp()
				go serveLikeGateway(ctx, s, east, http.StatusOK)
				time.Sleep(10 * time.Second)
				c.act(actions{
					giveUp: giveUp,
					send:   func(region string, status int) { serveLikeGateway(t.Context(), s, region, status) },
					end: func() {
						s.mu.Lock()
						defer s.mu.Unlock()
						must(t, s.endFault(t.Context(), r))
					},
				})
				time.Sleep(time.Hour)
				if name == "exits" && !r.rules.Empty() {
					t.Error("the fault still holds the request")
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				if expired.Load() != c.hang || !r.calls[0].Faulted {
					t.Errorf("the limit expired: %t; the calls are %+v", expired.Load(), r.calls)
				}
			})
		})
	}
}

// serveLikeGateway passes a request to the interceptor of s. It responds with status unless a rule holds it.
func serveLikeGateway(ctx context.Context, s *server, region string, status int) {
	req := newRequest(region, "GenerateRandom", oneByte)
	req.Alternatives = func() ([]stale.Alternative, error) { return nil, nil }
	s.intercept(ctx, req, func() rules.Response {
		hit := s.rules.Decide(req).Fault
		if hit == nil {
			return rules.Response{Status: status}
		}
		resume := req.OnWait()
		defer resume()
		select {
		case <-ctx.Done():
		case <-hit.Removed:
		}
		return rules.Response{Injected: hit.Rule.Effect}
	})
}

func TestTwoInstancesMarksTheLosingCreateAlias(t *testing.T) {
	r := newRecording(Fault{Kind: TwoInstances}, nil)
	create := Call{Operation: "CreateAlias"}
	r.calls = []Call{failing(Call{Operation: "DescribeKey"}), create, failing(create)}
	for i := range r.calls {
		r.noteOutcome(&r.calls[i])
	}
	wantText(t, hitPattern(r), "..x")
}
