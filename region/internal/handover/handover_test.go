package handover

import (
	"cmp"
	"slices"
	"strings"
	"testing"
)

func TestPolicy(t *testing.T) {
	// Each letter is one check, and a space begins a new term. The wanted letter is the invitee.
	kinds := map[rune]Check{
		'm': {Majority: true},
		's': {Ready: true, Reached: true}, // serves alone
		'h': {Ready: true},                // hidden from the gateway
		'u': {Reached: true},              // not ready
	}
	for _, tt := range []struct{ name, checks, want string }{
		{"a majority suffices", "mmmmmm", "......"},
		{"serving alone suffices", "ssssss", "......"},
		{"an idle gateway may miss checks", "shhshhshh", "........."},
		{"voters take turns", "hhhhhhhhhhhh", "..dddaaabbbd"},
		{"the gateway does not keep a leader that is not ready", "uuu", "..d"},
		{"the gateway is lost later", "sssshhh", "......d"},
		{"the gateway returns", "hhhss", "..d.."},
		{"readiness flaps", "sssussussu", "...d..a..b"},
		{"a majority restarts the wait", "hhmhhhmhhh", ".....d...a"},
		{"a new term restarts the wait", "uu uuu", ".. ..d"},
		{"a handover doubles the wait, but not the turns", "hhh hhhhhhhhh", "..d .....aaab"},
		{"a majority ends the backoff", "hhh mhhh", "..d ...a"},
	} {
		p := &Policy{Self: "c", Checks: 3}
		var terms []string
		for i, checks := range strings.Fields(tt.checks) {
			var invitees strings.Builder
			for _, kind := range checks {
				c := kinds[kind]
				c.Term = uint64(i + 1)
				c.Candidates = []string{"b", "d", "a"}
				invitees.WriteString(cmp.Or(p.Observe(c), "."))
			}
			terms = append(terms, invitees.String())
		}
		if got := strings.Join(terms, " "); got != tt.want {
			t.Errorf("%s: the checks %q invite %q, want %q", tt.name, tt.checks, got, tt.want)
		}
	}
}

func TestBackoffIsLimited(t *testing.T) {
	p := &Policy{Self: "a", Checks: 6}
	var waits []int
	for term := range uint64(5) {
		checks := 0
		for invitee := ""; invitee == "" && checks < 1000; checks++ {
			invitee = p.Observe(Check{Term: term + 1, Candidates: []string{"b"}})
		}
		waits = append(waits, checks)
	}
	if want := []int{6, 12, 24, 48, 48}; !slices.Equal(waits, want) {
		t.Errorf("the handovers took %v checks, want %v", waits, want)
	}
}

func TestNoInvitationWithoutCandidate(t *testing.T) {
	p := &Policy{Self: "a", Checks: 1}
	if invitee := p.Observe(Check{Term: 1}); invitee != "" {
		t.Errorf("got the invitee %q, want none", invitee)
	}
}
