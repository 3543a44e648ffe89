package survival

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A symptom is what a client sees of one attempt.
type symptom string

const (
	success     symptom = ""
	throttled   symptom = "throttle"
	serverError symptom = "errors"
	closed      symptom = "closed connections"
	noNode      symptom = "killed nodes"
	timedOut    symptom = "silence"
)

// A simulation runs a client under a generated schedule in virtual time. It has the real player, tracker and
// request log, and stands in for the gateway and the nodes.
type simulation struct {
	log  rules.Log
	exit func() // ends the program with code 0

	mu      sync.Mutex
	opening []rules.Effect // for the next first attempts
	down    map[string]chaos.Fault
	undone  map[string]chan struct{}
	calls   int
}

func (s *simulation) inject(ctx context.Context, f chaos.Fault) chaos.Applied {
	if ctx.Err() != nil {
		return chaos.Applied{}
	}
	a := chaos.Applied{Fault: f, Begin: time.Now().UnixNano()}
	if isOutage(f) {
		undone := make(chan struct{})
		s.mu.Lock()
		s.down[impaired(f)], s.undone[impaired(f)] = f, undone
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.down, impaired(f))
			close(undone)
		}()
	}
	sleepUntil(ctx, time.Now().Add(f.For))
	if f.Kind == chaos.Kill {
		time.Sleep(restartTime)
	}
	a.End = time.Now().UnixNano()
	return a
}

// call is one call of an SDK, which retries up to retries times.
func (s *simulation) call(operation, region string, timeout time.Duration, retries int) symptom {
	s.mu.Lock()
	s.calls++
	req := &rules.Request{Operation: operation, Region: region, InvocationID: strconv.Itoa(s.calls)}
	s.mu.Unlock()
	result := s.attempt(req, timeout)
	for ; result != success && retries > 0; retries-- {
		time.Sleep(200 * time.Millisecond)
		req.Retry = true
		result = s.attempt(req, timeout)
	}
	return result
}

func (s *simulation) attempt(req *rules.Request, timeout time.Duration) symptom {
	const readyWait = 3 * time.Second // of the gateway
	start := time.Now()
	s.mu.Lock()
	f, isDown := s.down[req.Region]
	undone := s.undone[req.Region]
	var opening rules.Effect
	if len(s.opening) > 0 && req.Region == east && !req.Retry {
		opening, s.opening = s.opening[0], s.opening[1:]
	}
	s.mu.Unlock()
	respond := func(result symptom, status int, code string, effect rules.Effect) symptom {
		time.Sleep(time.Millisecond)
		resp := rules.Response{Status: status, Injected: effect}
		if code != "" {
			resp.Error = &kmsapi.Error{Code: code}
		}
		s.log.Append(req, resp, start)
		return result
	}
	switch {
	case opening == rules.Throttle:
		return respond(throttled, 400, kmsapi.ThrottlingException, opening)
	case opening == rules.Error: // every client retries this like a throttle
		return respond(throttled, 500, kmsapi.KMSInternalException, opening)
	case !isDown:
	case f.Mode == rules.ModeFail:
		return respond(serverError, 500, kmsapi.KMSInternalException, rules.Outage)
	case f.Mode == rules.ModeRefuse:
		return respond(closed, 0, "", rules.Outage)
	case f.Mode == rules.ModeHang:
		defer s.log.Hold(req, rules.Response{Injected: rules.Outage}, start)()
		select {
		case <-undone:
			return closed
		case <-time.After(timeout):
			return timedOut
		}
	default:
		select {
		case <-undone:
		case <-time.After(timeout):
			return respond(timedOut, 0, "", "")
		case <-time.After(readyWait):
			return respond(noNode, 500, kmsapi.KMSInternalException, "")
		}
	}
	return respond(success, 200, "", "")
}

// An application does one job, and reports whether the program goes on.
type application func(s *simulation) bool

// simulate runs a program until the faults have ended, with the flags of the manual unless change sets others.
// The program has the given number of workers.
func simulate(t *testing.T, seed uint64, workers int, job application, change func(*Options)) (report *Report) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{Note: func(string, ...any) {}}
		o.Plan = Plan{Seed: seed, For: 15 * time.Second, SurviveOutage: []string{east}, MaxOutage: 5 * time.Second}
		if change != nil {
			change(o)
		}
		report = newReport(o)
		report.shape = threeRegions
		s := &simulation{
			opening: []rules.Effect{rules.Throttle, rules.Error},
			down:    map[string]chaos.Fault{},
			undone:  map[string]chan struct{}{},
		}
		if o.withoutInitial {
			s.opening = nil
		}
		requests := follow(t, &s.log)
		alive, exit := context.WithCancel(t.Context())
		defer exit()
		s.exit = exit
		var crash sync.Once
		var program sync.WaitGroup
		beforeEnd, notifyProgram := context.WithCancel(alive)
		for worker := range workers {
			program.Go(func() {
				time.Sleep(time.Duration(worker) * 300 * time.Microsecond)
				for beforeEnd.Err() == nil {
					if !job(s) {
						crash.Do(func() { report.Exit.Code = 1 })
						exit()
					}
					time.Sleep(200 * time.Millisecond)
				}
			})
		}
		<-requests.began
		go func() {
			program.Wait()
			exit()
		}()
		r := &run{Options: o, report: report}
		faults := r.injectFaults(alive, requests, func(int) {}, s.inject)
		faults = r.finishFaults(alive, requests, faults, s.inject, notifyProgram)
		program.Wait()
		ended := time.Now()
		time.Sleep(2 * pollInterval)
		requests.mu.Lock()
		defer requests.mu.Unlock()
		report.observe(requests, faults, ended)
		report.conclude(o)
	})
	return report
}

func failsOver(s *simulation) bool {
	return s.call("Encrypt", east, time.Second, 1) == success || s.call("Encrypt", west, time.Second, 1) == success
}

// breaker returns an application that avoids us-east-1 for a while after a failure.
func breaker(openFor time.Duration, retries int) application {
	var closes time.Time
	return func(s *simulation) bool {
		if time.Now().After(closes) {
			if s.call("Encrypt", east, time.Second, retries) == success {
				return true
			}
			closes = time.Now().Add(openFor)
		}
		return s.call("Encrypt", west, time.Second, 1) == success
	}
}

// outagesWith returns the forms of outage that have a result, sorted.
func outagesWith(r *Report, result Result) string {
	var forms []string
	for _, c := range r.Coverage {
		if _, form, ok := strings.Cut(c.Name, "("); ok && c.Result == result {
			forms = append(forms, strings.TrimSuffix(form, ")"))
		}
	}
	slices.Sort(forms)
	return strings.Join(forms, ", ")
}

const allForms = "closed connections, errors, killed nodes, silence"

func TestMishandlingAnyFormOfOutageFails(t *testing.T) {
	sizetest.Slow(t)
	// Each reaction reports whether the program goes on.
	reactions := map[string]func(retry func() symptom) bool{
		"crashes":  func(func() symptom) bool { return false },
		"drops it": func(func() symptom) bool { return true },
		"retries it for 8 seconds": func(retry func() symptom) bool {
			for deadline := time.Now().Add(8 * time.Second); time.Now().Before(deadline); {
				if retry() == success {
					return true
				}
			}
			return false
		},
		"retries it forever": func(retry func() symptom) bool {
			for retry() != success {
				time.Sleep(100 * time.Millisecond)
			}
			return true
		},
	}
	for _, form := range []symptom{serverError, closed, noNode, timedOut} {
		for name, react := range reactions {
			for seed := range uint64(3) {
				r := simulate(t, seed, 1, func(s *simulation) bool {
					try := func() symptom { return s.call("Encrypt", east, 3500*time.Millisecond, 0) }
					switch try() {
					case success:
						return true
					case form:
						return react(try)
					}
					return s.call("Encrypt", west, time.Second, 0) == success
				}, nil)
				named := strings.HasSuffix(r.Summary, fmt.Sprintf("Not survived: outage of us-east-1 (%s)", form))
				if r.Verdict != ProgramFailed || !named {
					t.Errorf("%s, %s, seed %d:%s", form, name, seed, r)
				}
			}
		}
	}
}

func TestClientsThatFailOverPass(t *testing.T) {
	for name, c := range map[string]struct {
		client   func() application
		workers  int
		survived string
		within   time.Duration
	}{
		"returns at once": {func() application { return failsOver }, 1, allForms, 20 * time.Second},
		"has 20 workers":  {func() application { return failsOver }, 20, allForms, 20 * time.Second},
		"probes the Region": {func() application {
			return func(s *simulation) bool {
				s.call("DescribeKey", east, 100*time.Millisecond, 1)
				return failsOver(s)
			}
		}, 1, allForms, 20 * time.Second},
		"has a circuit breaker": {func() application { return breaker(30*time.Second, 1) }, 1, allForms, 110 * time.Second},
		"has a sensitive one":   {func() application { return breaker(10*time.Second, 0) }, 1, allForms, 70 * time.Second},
	} {
		for seed := range uint64(3) {
			r := simulate(t, seed, c.workers, c.client(), nil)
			clean := r.Verdict == Passed && r.GivenUp == 0 && len(r.Mistakes) == 0
			if !clean || outagesWith(r, Survived) != c.survived || r.end > c.within {
				t.Errorf("%s, seed %d, after %v:%s", name, seed, r.end, r)
			}
		}
	}
}

func TestProgramThatLeavesAtItsStartRunsAgain(t *testing.T) {
	r := simulate(t, 1, 1, breaker(time.Hour, 0), nil)
	if !r.leftBeforeOutage(&Options{Plan: Plan{SurviveOutage: []string{east}}}) {
		t.Errorf("the first run calls for no other:%s", r)
	}
	r = simulate(t, 1, 1, breaker(time.Hour, 0), func(o *Options) { o.withoutInitial = true })
	if r.Verdict != Passed {
		t.Errorf("the second run has not passed:%s", r)
	}
}

func TestFormsAfterAWaitInVainAreNotTested(t *testing.T) {
	for seed := range uint64(3) {
		stays := breaker(time.Hour, 1)
		r := simulate(t, seed, 1, func(s *simulation) bool {
			s.call("DescribeKey", east, 100*time.Millisecond, 1) // a probe is no return
			return stays(s)
		}, nil)
		_, named, _ := strings.Cut(r.Summary, ". Not tested: outage of us-east-1 (")
		const reason = "silence): the program did not return to that Region"
		if r.Verdict != Passed || strings.Count(named, ",") != 2 || !strings.HasSuffix(named, reason) {
			t.Errorf("seed %d:%s", seed, r)
		}
		if r.end < returnTimeout || r.end > returnTimeout+15*time.Second {
			t.Errorf("seed %d took %v, want one wait", seed, r.end)
		}
	}
}

func TestProgramWithoutAFailoverPassesOnlyIfItDoesNotWait(t *testing.T) {
	noLimit := func(o *Options) { o.MaxOutage = 0 }
	for seed := range uint64(3) {
		waits := func(s *simulation) bool { return s.call("Encrypt", east, time.Second, 1000) == success }
		r := simulate(t, seed, 1, waits, noLimit)
		if r.Verdict != ProgramFailed || r.LongestGap < DefaultHangLimit.Seconds() {
			t.Errorf("a batch job, seed %d:%s", seed, r)
		}
		backsOff := func(s *simulation) bool {
			for s.call("Encrypt", east, time.Second, 0) != success {
				time.Sleep(2 * time.Second)
			}
			return true
		}
		if r = simulate(t, seed, 1, backsOff, noLimit); r.Verdict != ProgramFailed {
			t.Errorf("a job with its own backoff, seed %d:%s", seed, r)
		}
		refreshes := func(s *simulation) bool {
			s.call("GenerateDataKey", east, time.Second, 2)
			time.Sleep(2 * time.Second)
			return true
		}
		r = simulate(t, seed, 1, refreshes, noLimit)
		if r.Verdict != Inconclusive || !strings.Contains(r.Summary, "--check or --load") {
			t.Errorf("a cache, or a backoff that ends with the faults, seed %d:%s", seed, r)
		}
		dropsInSilence := func(s *simulation) bool {
			if result := s.call("Encrypt", east, time.Second, 1); result != success && result != timedOut {
				s.call("Encrypt", west, time.Second, 1)
			}
			return true
		}
		if r = simulate(t, seed, 1, dropsInSilence, noLimit); r.Verdict != Inconclusive {
			t.Errorf("a job that fails over in the other forms of outage, seed %d:%s", seed, r)
		}
		r = simulate(t, seed, 1, refreshes, func(o *Options) { o.MaxOutage, o.Check = 0, "./verify.sh" })
		count := fmt.Sprintf("It gave up %d calls, which no load or check noticed", r.GivenUp)
		if r.Verdict != Passed || outagesWith(r, GaveUp) != allForms || !strings.Contains(r.Summary, count) {
			t.Errorf("a cache with a check, seed %d:%s", seed, r)
		}
	}
}

func TestOutagesExceedALongMaxOutage(t *testing.T) {
	sizetest.Slow(t)
	waits := func(s *simulation) bool { return s.call("Encrypt", east, time.Second, 1000) == success }
	for hangLimit, want := range map[time.Duration]reason{0: longOutage, 20 * time.Second: waitedOut} {
		r := simulate(t, 1, 1, waits, func(o *Options) { o.MaxOutage, o.HangLimit = time.Minute, hangLimit })
		if r.failure.reason != want {
			t.Errorf("--hang-limit %v:%s", hangLimit, r)
		}
	}
}

func TestRegionsThatAreNotNeededGoDownWithoutWaiting(t *testing.T) {
	for _, other := range []string{south, west} { // never used, and used only as a fallback
		r := simulate(t, 1, 1, failsOver, func(o *Options) { o.SurviveOutage = []string{east, other} })
		if r.Verdict != Passed || outagesWith(r, Survived) != allForms || r.end > 40*time.Second {
			t.Errorf("%s, after %v:%s", other, r.end, r)
		}
	}
}

func TestShortJobMeetsAnOutageOfEachRegion(t *testing.T) {
	for seed := range uint64(3) {
		var end time.Time
		region, other := east, west
		r := simulate(t, seed, 1, func(s *simulation) bool {
			if end.IsZero() {
				end = time.Now().Add(30 * time.Second)
			}
			for s.call("Encrypt", region, time.Second, 0) != success { // even the initial throttle moves it for good
				region, other = other, region
			}
			if time.Now().After(end) {
				s.exit()
			}
			return true
		}, func(o *Options) { o.SurviveOutage = []string{east, west} })
		if r.Verdict != Passed || outagesWith(r, Survived) == "" {
			t.Errorf("seed %d:%s", seed, r)
		}
	}
}

func TestOutageWaitsForRareWork(t *testing.T) {
	var next time.Time
	r := simulate(t, 1, 1, func(s *simulation) bool {
		s.call("DescribeKey", east, 100*time.Millisecond, 0)
		s.call("DescribeKey", west, 100*time.Millisecond, 0)
		if time.Now().Before(next) {
			return true
		}
		next = time.Now().Add(4 * time.Second)
		s.call("Encrypt", east, time.Second, 1)
		return true
	}, nil)
	if outagesWith(r, Failed) != allForms {
		t.Errorf("the probes of both Regions passed for a failover:%s", r)
	}
}

func TestHoldOver(t *testing.T) {
	const gaveUp = "1-2 east held; 2 west ok;"
	for _, c := range []struct {
		requests string
		now      time.Duration
		want     bool
	}{
		{"1 west ok", 14 * time.Second, false},
		{"1 west ok", 15 * time.Second, true},
		{"0-0.3 east held; 0.3 west ok", time.Second, false},
		{gaveUp, 2200 * time.Millisecond, false}, // the job's next operation may follow
		{gaveUp + "2.1-3 east waiting", 3 * time.Second, true},
		{gaveUp + "1.1-3 east waiting", 3 * time.Second, false},       // another client, without a timeout
		{gaveUp + "2.1-3 east waiting Sign", 3 * time.Second, false},  // another operation
		{gaveUp + "2.1-2.5 east held Sign", 3 * time.Second, false},   // that has not failed over
		{gaveUp + "3-17 east waiting Sign", 17 * time.Second, false},  // gets its own 15 seconds
		{gaveUp + "3-18 east waiting Sign", 18 * time.Second, true},   // and no more
		{"1-2 east held; 1.2 west ok", 3 * time.Second, false},        // not a reaction
		{"1-2 east held; 2.5 west not-found", 4 * time.Second, false}, // in vain
		{"1-2 east held", 15 * time.Second, false},
		{"1-2 east held", 16 * time.Second, true},
	} {
		h := heldOutage{Fault: schedule(t, "0s outage us-east-1 mode hang for 15s")[0], presence: presence{expected: true}}
		if got := h.isOver(requests(t, c.requests), c.now); got != c.want {
			t.Errorf("%s at %v: over is %t", c.requests, c.now, got)
		}
	}
}
