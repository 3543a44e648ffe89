package modelcheck

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func interruptedMove() Config {
	regions := SuiteRegions()[:2]
	return Config{
		Regions: regions,
		Setup:   calls(twoMembers),
		Calls:   calls("A update B"),
		Fault:   &Fault{Step: "kill " + regions[0], Stopped: regions[:1]},
	}
}

// An outcome without a scenario is reported as the exhaustive search found it.
func TestInterruptedOutcomeAgreesWithItsTrace(t *testing.T) {
	x := newSearch(interruptedMove())
	if err := x.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	traces := map[string]string{}
	for _, o := range x.outcomes {
		traces[o.Text] = letters(strings.Join(o.Trace, "\n"))
		if !strings.HasPrefix(o.Text, fmt.Sprintf("%v =>", o.Responses[0])) {
			t.Errorf("%s has the responses %q", o.Text, o.Responses)
		}
		if !slices.ContainsFunc(o.Steps, func(s Step) bool { return s.Fault == x.Fault.Step }) {
			t.Errorf("%s has no step for the fault", o.Text)
		}
	}
	for text, want := range map[string]string{
		"unavailable => silent, Enabled REPLICA": "the fault begins: kill A\nA: UpdatePrimaryRegion B → unavailable",
		"unavailable => silent, Enabled PRIMARY": "A: UpdatePrimaryRegion B is committed, but its response is lost",
		"ok => silent, Enabled PRIMARY":          "A: UpdatePrimaryRegion B → ok",
	} {
		if !strings.Contains(traces[text], want) {
			t.Errorf("the trace of %s lacks %q:\n%s", text, want, traces[text])
		}
	}
}

func TestHealedIsSortedAndDistinct(t *testing.T) {
	race, err := Outcomes(t.Context(), interruptedMove())
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range race.Outcomes {
		var got []string
		for _, keys := range o.Healed {
			got = append(got, KeysText(keys))
		}
		want := []string{"Enabled PRIMARY, Enabled REPLICA", "Enabled REPLICA, Enabled PRIMARY"}
		if o.Keys[1].String() == "Enabled PRIMARY" { // the move can no longer be aborted
			want = want[1:]
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s heals to %q, want %q", o.Text, got, want)
		}
	}
}
