package rules

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestFirstAttemptsSpareRetries(t *testing.T) {
	// Each word is a request's body. A "+" marks a retry by the SDK.
	for requests, want := range map[string]string{
		"a a+ a+":   "x..",
		"a a+ a a+": "x.x.",
		"a a a b":   "x..x", // the application retries
		"a b a+ b":  "xx..",
		"a+":        ".", // the first attempt preceded the rule
	} {
		s := newSet(t, Rule{Effect: Throttle, Attempts: AttemptsFirst})
		var got strings.Builder
		for word := range strings.FieldsSeq(requests) {
			body, retry := strings.CutSuffix(word, "+")
			req := request(body)
			req.Retry = retry
			got.WriteString(map[bool]string{true: "x", false: "."}[s.Decide(req).Fault != nil])
		}
		if got.String() != want {
			t.Errorf("%s: got %s, want %s", requests, got.String(), want)
		}
	}
}

// attempt returns a request with the given headers, as names and values.
func attempt(body string, headers ...string) *Request {
	h := http.Header{}
	for pair := range slices.Chunk(headers, 2) {
		h.Set(pair[0], pair[1])
	}
	req := request(body)
	req.ReadHeaders(h)
	return req
}

// hits returns "x" for each request that a rule hits. The others succeed, and give ".".
func hits(s *Set, requests ...*Request) string {
	var got strings.Builder
	for _, req := range requests {
		if s.Decide(req).Fault != nil {
			got.WriteString("x")
			continue
		}
		s.Succeeded(req)
		got.WriteString(".")
	}
	return got.String()
}

// standard returns attempt n of a call, as most SDKs send it.
func standard(call, n int) *Request {
	id := fmt.Sprint(call)
	return attempt(id, "amz-sdk-invocation-id", id, "amz-sdk-request", fmt.Sprintf("attempt=%d; max=3", n))
}

// Each SDK makes a call with two retries, and then an identical call.
func TestAttemptsOfEachSDK(t *testing.T) {
	const id, number = "amz-sdk-invocation-id", "amz-sdk-request"
	for sdk, c := range map[string]struct {
		headers    func(call string, retries int) []string
		first, all string
	}{
		"counts from 1": {func(call string, n int) []string {
			return []string{id, call, number, fmt.Sprintf("ttl=1; attempt=%d; max=3", n+1)}
		}, "x..x", "xxx."},
		"counts from 0": {func(call string, n int) []string {
			return []string{id, call, number, fmt.Sprintf("attempt=%d; max=3", n)}
		}, "x..x", "xxx."},
		"counts from 0 without an ID": {func(_ string, n int) []string {
			return []string{number, fmt.Sprintf("attempt=%d", n), "user-agent", "aws-sdk-ruby3/3.1"}
		}, "x..x", "xxx."},
		"PHP": {func(call string, n int) []string {
			return []string{"aws-sdk-invocation-id", call, "aws-sdk-retry", fmt.Sprintf("%d/50", n)}
		}, "x..x", "xxx."},
		"older Java": {func(call string, n int) []string {
			return []string{id, call, "amz-sdk-retry", fmt.Sprintf("%d/0/500", n)}
		}, "x..x", "xxx."},
		"AWS CLI without marks": {func(string, int) []string {
			return []string{"user-agent", "aws-cli/2.15.0 Python/3.11"}
		}, "x...", "xxx."},
		"Go v1": {func(string, int) []string {
			return []string{"user-agent", "APN/1.0 aws-sdk-go/1.55.0 (go1.22)"}
		}, "x...", "xxxx"},
		"no SDK": {func(string, int) []string { return []string{"user-agent", "curl/8.0"} }, "x...", "x..."},
	} {
		for rule, want := range map[Rule]string{
			{Effect: Error, Attempts: AttemptsFirst}:         c.first,
			{Effect: Error, Attempts: AttemptsAll, Count: 1}: c.all,
		} {
			send := func(call string, retries int) *Request { return attempt("{}", c.headers(call, retries)...) }
			got := hits(newSet(t, rule), send("a", 0), send("a", 1), send("a", 2), send("b", 0))
			if got != want {
				t.Errorf("%s, attempts %s: got %s, want %s", sdk, rule.Attempts, got, want)
			}
		}
	}
}

func TestUnmarkedRetryNeedsRetryableError(t *testing.T) {
	agents := []string{"aws-cli/2.17.0", "aws-sdk-go/1.55.5", "aws-sdk-nodejs/2.1692.0", "aws-sdk-ruby3/3.1"}
	for rule, want := range map[Rule]string{
		{Effect: Error, Error: "AccessDeniedException"}:   "x. x. x. x.",
		{Effect: Error, Error: "DisabledException"}:       "x. x. x. x.",
		{Effect: Error, Error: "LimitExceededException"}:  "xx x. x. xx",
		{Effect: Error, Error: "ExpiredTokenException"}:   "x. xx xx x.",
		{Effect: Error, Error: "RequestExpired"}:          "x. xx x. x.",
		{Effect: Error, Error: "RequestTimeoutException"}: "xx xx x. xx",
		{Effect: Error, Error: "ServiceUnavailable"}:      "xx xx xx xx",
		{Effect: Throttle}:     "xx xx xx xx",
		{Effect: LostResponse}: "xx xx xx xx",
	} {
		rule.Attempts, rule.Count = AttemptsAll, 1
		var got []string
		for _, agent := range agents {
			got = append(got, hits(newSet(t, rule), attempt("{}", "user-agent", agent), attempt("{}", "user-agent", agent)))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s %s: got %q, want %s", rule.Effect, rule.Error, got, want)
		}
	}
}

// A delayed call is retried only if the client does not wait for the response.
func TestSuccessEndsUnmarkedRetries(t *testing.T) {
	for timeouts := range 3 {
		s := newSet(t, Rule{Effect: Latency, Latency: "1s", Attempts: AttemptsAll, Count: 1})
		delayed := 0
		for i := range 5 {
			req := attempt("{}", "user-agent", "aws-sdk-go/1.55.5")
			delayed += len(s.Decide(req).Delays)
			if i >= timeouts {
				s.Succeeded(req)
			}
		}
		if delayed != timeouts+1 {
			t.Errorf("%d requests were delayed for a call with %d timeouts", delayed, timeouts)
		}
	}
}

func TestUnmarkedRetryMustFollowSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSet(t, Rule{Effect: Error, Attempts: AttemptsAll, Count: 1})
		var got strings.Builder
		for _, pause := range []time.Duration{0, 4 * time.Second, 4 * time.Second, 6 * time.Second} {
			time.Sleep(pause)
			got.WriteString(hits(s, attempt("{}", "user-agent", "aws-sdk-go/1.55.0")))
		}
		if got.String() != "xxx." {
			t.Errorf("hits = %q, want %q: only the request after 6 s is no retry", got.String(), "xxx.")
		}
	})
}

func TestFairRulesLeaveTheRetryQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSet(t, Rule{Effect: Throttle, Attempts: AttemptsFair, Probability: 0.5},
			Rule{Effect: Error, Attempts: AttemptsFair})
		calls := 0
		wantHits := func(when string, requests, want int) {
			t.Helper()
			got := 0
			for range requests {
				got += strings.Count(hits(s, standard(calls, 1)), "x")
				calls++
			}
			if got != want {
				t.Errorf("%s: %d hits, want %d", when, got, want)
			}
		}
		wantHits("at first", 200, maxUnretried)
		retry := standard(0, 2)
		if s.Decide(retry).Fault != nil {
			t.Error("a retry was hit")
		}
		wantHits("while a retry is in flight", 200, 0)
		s.Succeeded(retry)
		wantHits("after its success", 200, 1)
		time.Sleep(retryWait)
		wantHits("while successes make up for lost tokens", retryCost, 0)
		wantHits("afterwards", 1, 1)
	})
}

func TestFairRulesSpareReactionsToEachOther(t *testing.T) {
	elsewhere := request("b")
	elsewhere.Region = "eu-west-1"
	for name, c := range map[string]struct {
		requests []*Request
		want     string
	}{
		"the SDK retries":         {[]*Request{standard(1, 1), standard(1, 2), standard(2, 1)}, "x.x"},
		"the application retries": {[]*Request{request("a"), request("a"), request("a")}, "x.x"},
		"it fails over":           {[]*Request{request("a"), elsewhere, request("c")}, "x.x"},
	} {
		s := newSet(t, Rule{Effect: Throttle, Attempts: AttemptsFair, Count: 1},
			Rule{Effect: Error, Attempts: AttemptsFair, Count: 1})
		if got := hits(s, c.requests...); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		s.Clear()
		if _, err := s.Add(Rule{Effect: Error, Attempts: AttemptsFair}); err != nil || hits(s, elsewhere) != "x" {
			t.Errorf("%s: a new rule keeps to the Region of the removed ones: %v", name, err)
		}
	}
}

func TestLogHasSDKAndHeldRequests(t *testing.T) {
	var l Log
	req := attempt("{}", "aws-sdk-invocation-id", "7", "user-agent", "aws-sdk-php/3.3 OS/Linux")
	l.Append(req, Response{}, time.Time{})
	release := l.Hold(req, Response{}, time.Time{})
	calls, _ := l.Calls(Filter{})
	if len(calls) != 2 || calls[1].SDK != "aws-sdk-php" || calls[1].InvocationID != "7" {
		t.Errorf("logged %+v", calls)
	}
	if held := l.Held(); !slices.Equal(held, []uint64{2}) {
		t.Errorf("held: %v", held)
	}
	release()
	if held := l.Held(); len(held) > 0 {
		t.Errorf("held after the release: %v", held)
	}
}
