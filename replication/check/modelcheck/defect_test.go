package modelcheck

import (
	"errors"
	"regexp"
	"strings"
	"testing"
)

// The protocol has no known violations, so these tests inject defects into the model's cache of
// transitions. `make soak PART=mutants` injects them into the protocol itself.

// letters shortens Region names as documents do.
func letters(text string) string {
	for i, name := range SuiteRegions() {
		text = strings.ReplaceAll(text, name, string(rune('A'+i)))
	}
	return text
}

// converged returns the Regions' states after the listed calls.
func converged(t *testing.T, m *model, setup string) regions {
	t.Helper()
	s, err := newSearch(Config{Regions: m.names, Setup: calls(setup), model: m}).initialState()
	if err != nil {
		t.Fatal(err)
	}
	return s.regions
}

func one(call string) Call { return calls(call)[0] }

const twoMembers = "A create; A replicate B"

// replicaRotates lets B rotate the key as if it were the primary.
func replicaRotates(at regions) {
	forged := *at[0].call(one("A rotate"))
	forged.to = at[1].call(one("B disable")).to
	at[1].calls[one("B rotate")] = &forged
}

// deliveryDisables lets the key record of a rotation disable the replica.
func deliveryDisables(at regions) {
	forged := *at[1].call(one("B disable"))
	forged.operation = "ReceiveRecord"
	for _, m := range at[0].call(one("A rotate")).to.outbox(1, at[1]) {
		at[1].deliveries[m] = &forged
	}
}

// rotationIsNeverSent makes A keep a rotation to itself.
func rotationIsNeverSent(at regions) {
	at[0].call(one("A rotate")).to.outboxes[outboxKey{1, at[1]}] = nil
}

// timerNeverConverges makes a disabled key in A alternate between two states forever.
func timerNeverConverges(at regions) {
	disabled := at[0].call(one("A disable")).to
	scheduled := disabled.call(one("A schedule")).to
	disabled.timers[finishReplica] = &transition{to: scheduled}
	scheduled.timers[finishReplica] = &transition{to: disabled}
}

func TestViolationsAreReported(t *testing.T) {
	const dropped = "\n  all messages in flight are lost, and the Regions try to converge"
	for _, tc := range []struct {
		name         string
		defect       func(regions)
		setup, calls string
		want         string // a regular expression
	}{
		{
			"safety, with the shortest trace", replicaRotates, twoMembers, "A disable; B rotate; A schedule",
			`SingleWriter: B: .*, after:\n  B: RotateKeyOnDemand → ok`,
		},
		{
			"safety in the setup", replicaRotates, twoMembers + "; B rotate; B rotate", "A disable",
			`SingleWriter: B: .*, after:`,
		},
		{
			"safety during convergence", deliveryDisables, twoMembers, "A rotate",
			`IndependentStaysLocal: B: .*, after:\n  A: RotateKeyOnDemand → ok` + dropped,
		},
		{
			"liveness", rotationIsNeverSent, twoMembers, "B disable; A rotate",
			`SharedPropertiesConverge: B: .*, after:\n  A: RotateKeyOnDemand → ok` + dropped,
		},
		{"livelock", timerNeverConverges, twoMembers, "A disable", `Livelock: .*, after:\n  A: DisableKey → ok` + dropped},
		{"livelock in the setup", timerNeverConverges, twoMembers + "; A disable", "B disable", `Livelock: .*, after:`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := newModel(SuiteRegions()[:2])
			tc.defect(converged(t, m, twoMembers))
			c := Config{Regions: m.names, Setup: calls(tc.setup), Calls: calls(tc.calls), model: m}
			states, err := Check(t.Context(), c)
			if _, ok := errors.AsType[*Violation](err); !ok {
				t.Fatalf("got %v after %d states, want a violation", err, states)
			}
			if got := letters(err.Error()); !regexp.MustCompile(`^violation of ` + tc.want + `$`).MatchString(got) {
				t.Errorf("got %s\nwant violation of %s", got, tc.want)
			}
			if race, err := Outcomes(t.Context(), c); err == nil {
				t.Errorf("Outcomes ignored the violation, and returned %+v", race)
			}
		})
	}
}

// The search for scenarios is independent of the exhaustive one and its reductions, so it checks them.
func TestMissedOutcomeIsReported(t *testing.T) {
	x := newSearch(Config{Regions: SuiteRegions()[:2], Setup: calls("A create"), Calls: calls("A replicate B; B disable")})
	if err := x.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	const missed = "ok, NotFoundException => Enabled PRIMARY, Enabled REPLICA"
	delete(x.outcomes, missed)
	if err := x.findReplays(t.Context()); err == nil || !strings.Contains(err.Error(), missed) {
		t.Errorf("got %v, want an error about %q", err, missed)
	}
}

func TestInvalidSearches(t *testing.T) {
	two := SuiteRegions()[:2]
	for want, c := range map[string]Config{
		"0 calls in 5 Regions exceed the limit of 4 calls in 4 Regions": {Regions: append(SuiteRegions(), "sa-east-1")},
		"5 calls in 2 Regions exceed the limit of 4 calls in 4 Regions": {Regions: two, Calls: make([]Call, 5)},
		`setup call "B: ImportKeyMaterial material 1" failed with NotFoundException: Key '…' does not exist`: {
			Regions: two, Setup: calls("A create-external; B import 1"),
		},
	} {
		if _, err := Check(t.Context(), c); err == nil || letters(err.Error()) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestFourRegionsHaveLowerStateLimit(t *testing.T) {
	three, four := newSearch(Config{Regions: SuiteRegions()[:3]}), newSearch(Config{Regions: SuiteRegions()})
	if three.MaxStates != MaxStates || four.MaxStates >= MaxStates {
		t.Errorf("the limits are %d states in three Regions and %d in four", three.MaxStates, four.MaxStates)
	}
}
