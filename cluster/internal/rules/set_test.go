package rules

import "testing"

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
