package rules

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestShortPageMatchesFirstPages(t *testing.T) {
	var s Set
	if _, err := s.Add(Rule{Effect: ShortPage, Operation: "ListKeys"}); err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]bool{`{"Limit": 1}`: true, `{"Marker": "m"}`: false} {
		d := s.Decide(&Request{Operation: "ListKeys", Fields: ParseFields([]byte(body))})
		if got := d.Fault != nil; got != want {
			t.Errorf("%s: hit = %t, want %t", body, got, want)
		}
	}
}

func TestRequestRulesComeFirst(t *testing.T) {
	var shared, own Set
	for s, effect := range map[*Set]Effect{&shared: Throttle, &own: LostResponse} {
		if _, err := s.Add(Rule{Effect: effect}); err != nil {
			t.Fatal(err)
		}
	}
	if d := shared.Decide(&Request{Operation: "CreateKey", Rules: &own}); d.Fault.Rule.Effect != LostResponse {
		t.Errorf("got %s, want the request's own rule", d.Fault.Rule)
	}
}

func TestShortPageIgnoresOperationsWithoutPages(t *testing.T) {
	if d := newSet(t, Rule{Effect: ShortPage}).Decide(request("{}")); d.Fault != nil {
		t.Error("the rule hit Decrypt")
	}
}

// TestAddedRuleStartsAfresh adds a rule that was copied from a listing.
func TestAddedRuleStartsAfresh(t *testing.T) {
	s := newSet(t, Rule{Effect: Throttle}, Rule{ID: "r9", Effect: StaleRead, Count: 1, Hits: 1, Expired: true})
	if s.Empty() || !s.HasStaleReads() {
		t.Error("the rule is not active")
	}
	want := Rule{ID: "r2", Effect: StaleRead, Count: 1}
	if got, ok := s.Get("r2"); !ok || got != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
	if _, ok := s.Get("r9"); ok {
		t.Error("the rule kept its ID")
	}
	s.Remove("r2")
	if s.HasStaleReads() {
		t.Error("the removed rule is active")
	}
}

func TestSetLimits(t *testing.T) {
	s := newSet(t, slices.Repeat([]Rule{{Effect: Throttle}}, maxRules)...)
	if _, err := s.Add(Rule{Effect: Throttle}); err == nil || len(s.Clear()) != maxRules {
		t.Errorf("a full set accepted a rule: %v", err)
	}
	if _, err := s.Add(Rule{Effect: Error, Message: strings.Repeat("m", maxText+1)}); err == nil {
		t.Error("a long message was accepted")
	}
	unsupported := errors.New("unsupported")
	s.Check = func(Rule) error { return unsupported }
	if _, err := s.Add(Rule{Effect: Throttle}); !errors.Is(err, unsupported) || !s.Empty() {
		t.Errorf("got %v, want the error of Check", err)
	}

	// The rule keeps only a hash of an invocation ID, so one of any size works.
	s = newSet(t, Rule{Effect: Throttle, Count: 1, Attempts: AttemptsAll})
	req := &Request{InvocationID: strings.Repeat("i", maxLogged+1)}
	if hits(s, req, req) != "xx" {
		t.Error("the retry of a call with a long invocation ID was not hit")
	}
}

func TestRemovalReleasesHeldRequests(t *testing.T) {
	for name, remove := range map[string]func(*Set){
		"Remove": func(s *Set) { s.Remove("r1") },
		"Clear":  func(s *Set) { s.Clear() },
		"Reset":  (*Set).Reset,
	} {
		s := newSet(t, Rule{Effect: Outage, Mode: ModeHang, For: "1d"})
		hit := s.Decide(request("{}")).Fault
		remove(s)
		select {
		case <-hit.Removed:
		default:
			t.Errorf("%s did not release the request", name)
		}
	}
}

func TestStaleReadAppliesToRetries(t *testing.T) {
	s := newSet(t, Rule{Effect: StaleRead, Count: 1, Attempts: AttemptsAll})
	var got []bool
	for _, invocation := range []string{"a", "b", "a"} {
		req := &Request{InvocationID: invocation}
		d := s.Decide(req)
		got = append(got, len(d.Stale) == 1 && s.Fire(d.Stale[0], req))
	}
	if want := []bool{true, false, true}; !slices.Equal(got, want) {
		t.Errorf("got the hits %v, want %v", got, want)
	}
}

func TestNeedsAccount(t *testing.T) {
	for rule, want := range map[Rule]bool{
		{}:                                       false,
		{Key: keyID}:                             false,
		{Key: keyARN}:                            true,
		{Account: account}:                       true,
		{Account: account, Operation: "Encrypt"}: false,
	} {
		rule.Effect = Error
		if got := newSet(t, rule).NeedsAccount(request("{}")); got != want {
			t.Errorf("rule %v: NeedsAccount = %t, want %t", rule, got, want)
		}
	}
}
