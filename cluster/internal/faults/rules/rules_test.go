package rules

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	keyID   = "1234abcd-12ab-34cd-56ef-1234567890ab"
	account = "111122223333"
	keyARN  = "arn:aws:kms:us-east-1:" + account + ":key/" + keyID
)

func newSet(t *testing.T, list ...Rule) *Set {
	t.Helper()
	s := new(Set)
	for _, r := range list {
		if _, err := s.Add(r); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func request(body string) *Request {
	return &Request{Operation: "Decrypt", Region: "us-east-1", Account: account, Body: []byte(body), Fields: ParseFields([]byte(body))}
}

// pattern sends one request for each byte of invocations, and returns "x" for each hit and "." for
// each miss.
func pattern(s *Set, invocations string) (p string) {
	for _, id := range invocations {
		req := request("{}")
		req.InvocationID = strings.TrimSpace(string(id))
		p += map[bool]string{true: "x", false: "."}[s.Decide(req).Fault != nil]
	}
	return p
}

func TestInvalidRules(t *testing.T) {
	for text, want := range map[string]string{
		`{}`: "unknown effect",
		`{"effect":"error","operation":"decrypt"}`:                                              "unknown operation",
		`{"effect":"error","operation":"Sign,verify"}`:                                          `unknown operation "verify"`,
		`{"effect":"error","region":"us-east-1,"}`:                                              "separated by commas",
		`{"effect":"error","caller":"alice"}`:                                                   "caller must be",
		`{"effect":"error","caller":"arn:aws:iam::111122223333:group/a"}`:                       "caller must be",
		`{"effect":"error","caller":"arn:aws:iam::111122223333:root","account":"000000000000"}`: "not in account",
		`{"effect":"error","for":"0s"}`:                                                         "positive duration",
		`{"effect":"error","for":"soon"}`:                                                       "positive duration",
		`{"effect":"error","account":"test"}`:                                                   "12 digits",
		`{"effect":"error","key":"app"}`:                                                        "alias/app",
		`{"effect":"error","count":-1}`:                                                         "negative",
		`{"effect":"error","probability":0}`:                                                    "probability",
		`{"effect":"error","probability":1.5}`:                                                  "probability",
		`{"effect":"error","attempts":"two"}`:                                                   "first or fair",
		`{"effect":"error","error":"Oops"}`:                                                     "unknown error",
		`{"effect":"throttle","latency":"1s"}`:                                                  "does not apply",
		`{"effect":"latency"}`:                                                                  "needs a latency",
		`{"effect":"latency","latency":5}`:                                                      "200ms",
		`{"effect":"latency","latency":"soon"}`:                                                 "200ms",
		`{"effect":"latency","latency":{"uniform":"1s"}}`:                                       "takes 2",
		`{"effect":"stale-read","after":"ListKeys"}`:                                            "changes state",
		`{"effect":"short-page","operation":"Decrypt"}`:                                         "has no pages",
		`{"effect":"outage","mode":"slow"}`:                                                     "fail, refuse or hang",
	} {
		var r Rule
		err := json.Unmarshal([]byte(text), &r)
		if err == nil {
			_, err = new(Set).Add(r)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", text, err, want)
		}
	}
}

func TestMatching(t *testing.T) {
	blob := ciphertext.Blob{Header: ciphertext.Header{Algorithm: ciphertext.AES256GCM, Key: ciphertext.Key{Account: account, KeyID: keyID}}, Sealed: make([]byte, 32)}
	decrypt := `{"CiphertextBlob":"` + base64.StdEncoding.EncodeToString(blob.Append(nil)) + `"}`
	for _, c := range []struct {
		rule Rule
		body string
		want bool
	}{
		{Rule{Operation: "Decrypt", Region: "us-east-1", Account: account}, `{}`, true},
		{Rule{Operation: "Encrypt"}, `{}`, false},
		{Rule{Region: "eu-west-1"}, `{}`, false},
		{Rule{Operation: "Encrypt, Decrypt", Region: "us-east-1,eu-west-1"}, `{}`, true},
		{Rule{Operation: "Encrypt,Sign"}, `{}`, false},
		{Rule{Region: "us-east-10,eu-west-1"}, `{}`, false},
		{Rule{Account: "000000000000"}, `{}`, false},
		{Rule{Key: keyID}, `{"KeyId":"` + keyARN + `"}`, true},
		{Rule{Key: keyARN}, `{"TargetKeyId":"` + keyID + `"}`, true},
		{Rule{Key: keyARN}, decrypt, true},
		{Rule{Key: keyID}, `{"SourceKeyId":"` + keyID + `","DestinationKeyId":"alias/app"}`, true},
		{Rule{Key: keyID}, `{"SourceKeyId":"alias/app","DestinationKeyId":"` + keyID + `"}`, true},
		{Rule{Key: "alias/app"}, `{"AliasName":"alias/app"}`, true},
		{Rule{Key: keyID}, `{"KeyId":"alias/app","KeyId":"` + keyID + `"}`, true},
		{Rule{Key: keyID}, `{"Tags":[{"a":"b"},"KeyId"],"Description":"` + keyID + `"}`, false},
		{Rule{Key: strings.Replace(keyARN, "us-east-1", "eu-west-1", 1)}, decrypt, false},
		{Rule{Key: "alias/app"}, `{"KeyId":"alias\/app"}`, true},
		{Rule{Key: "alias/app"}, decrypt, false},
		{Rule{Key: "alias/a:b:c:d:e:f"}, `{"KeyId":"alias/a:b:c:d:e:f"}`, true},
		{Rule{Key: "arn:aws:kms:us-east-1:000000000000:alias/app"}, `{"KeyId":"alias/app"}`, false},
		{Rule{Key: keyID}, `{"EncryptionContext":{"KeyId":"` + keyID + `"}}`, false},
	} {
		c.rule.Effect = Error
		if got := newSet(t, c.rule).Decide(request(c.body)).Fault != nil; got != c.want {
			t.Errorf("%v with %s: hit = %v", c.rule, c.body, got)
		}
	}
}

func TestCounting(t *testing.T) {
	for _, c := range []struct {
		rule              Rule
		invocations, want string
		hits              int
	}{
		{Rule{}, "abc", "xxx", 3},
		{Rule{Skip: 1, Count: 2}, "aaaa", ".xx.", 2},
		{Rule{Count: 1, Attempts: AttemptsAll}, "abab", "x.x.", 1},
		{Rule{Count: 1, Attempts: AttemptsAll}, "  ", "x.", 1}, // no invocation ID
		{Rule{Skip: 1, Count: 1, Attempts: AttemptsAll}, "abbc", ".xx.", 1},
	} {
		c.rule.Effect = Throttle
		s := newSet(t, c.rule)
		got := pattern(s, c.invocations)
		if r, _ := s.Remove("r1"); got != c.want || r.Hits != c.hits || !s.Empty() {
			t.Errorf("%v: got %s with %d hits, want %s with %d", c.rule, got, r.Hits, c.want, c.hits)
		}
	}
}

func TestProbabilityIsSeeded(t *testing.T) {
	run := func(seed uint64) string {
		return pattern(newSet(t, Rule{Effect: Error, Probability: 0.25, Seed: seed}), strings.Repeat(" ", 400))
	}
	first, again, other := run(1), run(1), run(2)
	if first != again {
		t.Errorf("seed 1 gave two patterns:\n%s\n%s", first, again)
	}
	if first == other {
		t.Errorf("seeds 1 and 2 gave the same pattern: %s", first)
	}
	if hits := strings.Count(first, "x"); hits < 70 || hits > 130 {
		t.Errorf("the rule hit %d of 400 requests, want 70 to 130", hits)
	}
}

func TestRulesCombine(t *testing.T) {
	s := newSet(t, Rule{Effect: StaleRead, Count: 1}, Rule{Effect: Throttle, Count: 1}, Rule{Effect: Error, Count: 1}, Rule{Effect: Latency, Latency: "1s"})
	req := request("{}")
	for _, want := range []Effect{Throttle, Error} {
		d := s.Decide(req)
		if d.Fault == nil {
			t.Fatalf("no fault was injected, want %s", want)
		}
		if d.Fault.Rule.Effect != want {
			t.Fatalf("injected effect = %v, want %v", d.Fault.Rule.Effect, want)
		}
		if len(d.Delays) != 1 {
			t.Fatalf("delays = %+v, want exactly 1", d.Delays)
		}
		if d.Delays[0].Delay != time.Second {
			t.Fatalf("delay = %v, want %v", d.Delays[0].Delay, time.Second)
		}
		if len(d.Stale) != 0 {
			t.Fatalf("stale reads = %+v, want none", d.Stale)
		}
	}
	s.Decide(req) // a stale-read rule counts only in Fire
	if d := s.Decide(req); len(d.Stale) != 1 || !s.Fire(d.Stale[0], req) || s.Fire(d.Stale[0], req) {
		t.Errorf("the stale-read rule did not fire exactly once: %+v", d)
	}
}

func TestEveryModelErrorCanBeInjected(t *testing.T) {
	req := request(`{"KeyId":"` + keyID + `"}`)
	for op := range kmsapi.Operations() {
		for _, code := range op.Errors {
			r := Rule{Effect: Error, Error: code}
			got := r.APIError(req)
			if err := r.Validate(); err != nil {
				t.Errorf("a rule with the error %s is invalid: %v", code, err)
			}
			if got.Code != code {
				t.Errorf("injected error = %q, want %q", got.Code, code)
			}
			if strings.Contains(got.Message, "{") {
				t.Errorf("the message of %s has an unfilled placeholder: %s", code, got.Message)
			}
		}
	}
	if got := (&Rule{Effect: Error, Error: kmsapi.DisabledException}).APIError(req).Message; got != keyARN+" is disabled." {
		t.Errorf("message = %q", got)
	}
}

func TestLogIsBounded(t *testing.T) {
	var l Log
	req, resp := request(`{"KeyId":"alias/app","Plaintext":"c2VjcmV0"}`), Response{Status: 400, Error: &kmsapi.Error{Code: "NotFoundException"}}
	appendOne := func() { l.Append(req, resp, time.Now()) }
	for range logSize + 5 {
		appendOne()
	}
	calls, dropped := l.Calls(Filter{After: 2})
	if len(calls) != logSize {
		t.Fatalf("number of logged requests = %v, want %v", len(calls), logSize)
	}
	if dropped != 3 {
		t.Errorf("dropped requests = %v, want 3", dropped)
	}
	if calls[0].Seq != 6 {
		t.Errorf("the oldest request's Seq = %v, want 6", calls[0].Seq)
	}
	if calls[0].KeyID != "alias/app" {
		t.Errorf("the oldest request's key = %q, want alias/app", calls[0].KeyID)
	}
	if calls[0].Error != "NotFoundException" {
		t.Errorf("the oldest request's error = %q, want %q", calls[0].Error, "NotFoundException")
	}
	if calls[0].Time.Location() != time.UTC {
		t.Errorf("time zone = %v, want %v", calls[0].Time.Location(), time.UTC)
	}
	for range accountShare {
		appendOne()
	}
	if n := testing.AllocsPerRun(100, appendOne); n != 0 {
		t.Errorf("Append allocates %v times", n)
	}
	l.Clear()
	appendOne()
	for f, want := range map[Filter]int{{}: 1, {Region: "eu-west-1"}: 0, {Operation: "Sign"}: 0, {Account: "0"}: 0, {After: 1 << 63}: 0} {
		if calls, dropped := l.Calls(f); len(calls) != want || dropped != 0 || slices.ContainsFunc(calls, func(c Call) bool { return c.Seq <= logSize }) {
			t.Errorf("after Clear, %+v selects %+v with %d dropped", f, calls, dropped)
		}
	}
}

// FuzzParseFields compares ParseFields with encoding/json.
func FuzzParseFields(f *testing.F) {
	for _, seed := range []string{`{"KeyId":"a"}`, `{"a":{"KeyId":"x"},"b":["KeyId","\\"],"K\u0065yId" : "\"y"}`, `{"KeyId":{"a":"b"},"c":"KeyId"}`, `{"KeyId":"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ParseFields([]byte(text)) // must not panic on invalid JSON
		var object map[string]any
		if json.Unmarshal([]byte(text), &object) != nil {
			return
		}
		canonical, _ := json.Marshal(object) // without duplicate fields and invalid UTF-8
		want, _ := object["KeyId"].(string)
		if got := string(ParseFields(canonical).KeyID); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	})
}

// FuzzRule checks that a valid rule survives a JSON round trip and can be applied.
func FuzzRule(f *testing.F) {
	f.Add(`{"effect":"latency","latency":{"lognormal":["10ms","1s"],"most":"2s"},"probability":0.5}`)
	f.Add(`{"effect":"error","key":"alias/app","error":"NotFoundException"}`)
	f.Fuzz(func(t *testing.T, text string) {
		var r, again Rule
		if json.Unmarshal([]byte(text), &r) != nil || r.Validate() != nil {
			return
		}
		encoded, err := json.Marshal(r)
		if err != nil || json.Unmarshal(encoded, &again) != nil || again.Effect != r.Effect {
			t.Fatal(r, err)
		}
		newSet(t, again).Decide(request(text))
	})
}

func TestAddWhile(t *testing.T) {
	for name, active := range map[string]func(*Set) bool{
		"Decide": func(s *Set) bool { return s.Decide(request(`{}`)).Fault != nil },
		"List":   func(s *Set) bool { return len(s.List()) > 0 },
	} {
		var s Set
		stopped := true
		if _, err := s.AddWhile(Rule{Effect: Outage}, func() bool { return stopped }); err != nil || !active(&s) {
			t.Errorf("%s: the rule is not active: %v", name, err)
		}
		stopped = false
		if active(&s) || !s.Empty() {
			t.Errorf("%s: the rule outlived its condition", name)
		}
	}
}

// TestRemovedStaleRuleDoesNotFire removes a rule while the gateway probes a node for a request.
func TestRemovedStaleRuleDoesNotFire(t *testing.T) {
	s, req := newSet(t, Rule{Effect: StaleRead}), request("{}")
	d := s.Decide(req)
	s.Remove("r1")
	if s.Fire(d.Stale[0], req) {
		t.Error("the removed rule fired")
	}
}

func TestNamesFromJSON(t *testing.T) {
	for text, want := range map[string]Names{`"A,B"`: "A,B", `["A","B"]`: "A,B", `[]`: "", `[""]`: "", `1`: ""} {
		var got Names
		if err := json.Unmarshal([]byte(text), &got); got != want || (err != nil) != (want == "") {
			t.Errorf("Unmarshal(%s) = %q, %v; want %q, with an error only if that is empty", text, got, err, want)
		}
	}
}

func TestCallers(t *testing.T) {
	const iam, sts = "arn:aws:iam::" + account, "arn:aws:sts::" + account
	for _, c := range []struct {
		rule, caller string
		want         bool
	}{
		{iam + ":root", iam + ":root", true},
		{iam + ":root", iam + ":user/alice", false},
		{iam + ":user/alice", iam + ":user/alice", true},
		{iam + ":user/alice", "", false},
		{iam + ":role/team/app", sts + ":assumed-role/app/session", true},
		{iam + ":role/app", sts + ":assumed-role/app2/session", false},
		{iam + ":user/app", sts + ":assumed-role/app/session", false},
		{iam + ":role/app", "arn:aws:sts::000000000000:assumed-role/app/session", false},
		{sts + ":assumed-role/app/a", sts + ":assumed-role/app/a", true},
		{sts + ":assumed-role/app/a", sts + ":assumed-role/app/b", false},
		{"AKIAALICEEXAMPLE0001", "", true},
		{"AKIAALICEEXAMPLE0002", "", false},
	} {
		req := request("{}")
		req.Caller, req.AccessKey = c.caller, "AKIAALICEEXAMPLE0001"
		s := newSet(t, Rule{Effect: Error, Caller: c.rule})
		if got := s.Decide(req).Fault != nil; got != c.want || !s.NeedsAccount(req) {
			t.Errorf("rule for %s, request by %q: hit = %v", c.rule, c.caller, got)
		}
	}
}

func TestRuleExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, req := newSet(t, Rule{Effect: Outage, For: "1d", Count: 1}, Rule{Effect: StaleRead, For: "1d"}), request("{}")
		start := time.Now()
		time.Sleep(23 * time.Hour)
		outage, stale := s.Decide(req).Fault, s.Decide(req).Stale[0]
		<-outage.Removed
		synctest.Wait()
		if took := time.Since(start); took != 24*time.Hour {
			t.Errorf("the rule ended after %v", took)
		}
		if s.Fire(stale, req) || s.Decide(req).Stale != nil || s.HasStaleReads() {
			t.Error("an expired rule is active")
		}
		if r, _ := s.Remove("r1"); !r.Expired || r.Hits != 1 || !strings.HasSuffix(r.String(), "for 1d, expired") {
			t.Errorf("the expired rule is %v with %d hits", r, r.Hits)
		}
	})
}

func TestResetRestoresTheRulesAtStart(t *testing.T) {
	var s Set
	if err := s.Start([]Rule{{Effect: Throttle}, {Effect: "other"}}); err == nil || !s.Empty() {
		t.Errorf("an invalid list was accepted: %v", err)
	}
	if err := s.Start([]Rule{{Effect: Throttle, Count: 1}}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got := pattern(&s, "ab"); got != "x." {
			t.Errorf("hits: %s", got)
		}
		if added, err := s.Add(Rule{Effect: Error, AtStart: true}); err != nil || added.AtStart || !s.List()[0].AtStart {
			t.Fatalf("rules %+v, error %v", s.List(), err)
		}
		s.Reset()
	}
}

func TestCommonErrors(t *testing.T) {
	for code, status := range map[string]int{"ServiceUnavailable": 503, "InternalFailure": 500, "RequestExpired": 400} {
		r := Rule{Effect: Error, Error: code}
		got := r.APIError(request("{}"))
		if err := r.Validate(); err != nil {
			t.Errorf("%s: the rule is invalid: %v", code, err)
		}
		if got.Code != code {
			t.Errorf("%s: injected error = %q, want %q", code, got.Code, code)
		}
		if got.StatusCode() != status {
			t.Errorf("%s: status = %v, want %v", code, got.StatusCode(), status)
		}
		if got.Message == "" {
			t.Errorf("%s: the error has no message", code)
		}
	}
}

func TestBusyAccountKeepsOthersCalls(t *testing.T) {
	var l Log
	quiet, busy := request("{}"), &Request{Account: "222222222222"}
	l.Append(quiet, Response{}, time.Time{})
	for range 5 * logSize {
		l.Append(busy, Response{}, time.Time{})
	}
	if calls, dropped := l.Calls(Filter{Account: account}); len(calls) != 1 || dropped != 0 {
		t.Errorf("the quiet account has %d calls and %d dropped", len(calls), dropped)
	}
	if calls, dropped := l.Calls(Filter{Account: busy.Account}); len(calls) != logSize+accountShare || int(dropped)+len(calls) != 5*logSize {
		t.Errorf("the busy account has %d calls and %d dropped", len(calls), dropped)
	}
}

// TestLogReportsEveryLoss compares a Log with a complete list, for few and for many accounts.
func TestLogReportsEveryLoss(t *testing.T) {
	sizetest.Slow(t)
	random := rand.New(rand.NewPCG(1, 1))
	for _, accounts := range []int{3, 30, 30000} {
		var l Log
		var all []string // the account of each entry
		for len(all) < 6*logSize {
			all = append(all, fmt.Sprint(random.IntN(1+random.IntN(accounts))))
			l.Append(&Request{Account: all[len(all)-1]}, Response{}, time.Time{})
			if len(all)%500 != 0 {
				continue
			}
			f := Filter{Account: all[random.IntN(len(all))], After: random.Uint64N(uint64(len(all)))}
			var got, want []uint64
			for i := f.After; i < uint64(len(all)); i++ {
				if all[i] == f.Account {
					want = append(want, i+1)
				}
			}
			calls, dropped := l.Calls(f)
			for _, c := range calls {
				got = append(got, c.Seq)
			}
			recent := len(all)-int(f.After) <= logSize
			if len(got)+int(dropped) < len(want) || (dropped == 0 && !slices.Equal(got, want)) || (recent && dropped != 0) {
				t.Fatalf("%d accounts, %d entries, %+v: got %d of %d, and %d dropped", accounts, len(all), f, len(got), len(want), dropped)
			}
		}
		if size := l.older.size + l.newer.size; size > 2*logSize {
			t.Errorf("%d accounts: the log keeps %d older entries", accounts, size)
		}
	}
}
