package modelcheck

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

var update = flag.Bool("update", false, "regenerate the golden files")

func checkGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	got = letters(got)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs; rerun with -update and read the diff. Got:\n%s", path, got)
	}
}

// TestSearchesKeepTheirReach records how many states small searches visit, and which calls and
// events they reach. A search that skips states still passes, so nothing else would notice. The
// file should change only with the protocol or with a deliberate reduction.
func TestSearchesKeepTheirReach(t *testing.T) {
	sizetest.Slow(t)
	const imported = "A create-external; A import 1; A replicate B; B import 1"
	var out strings.Builder
	for _, tc := range []struct {
		name, setup, calls string
		config             Config
	}{
		{"creation", "A create", "A replicate B; A replicate B; A replicate A", Config{}},
		{"denied creation", "A create", "A replicate B; B rotate", Config{Denials: true}},
		{"there and back", twoMembers, "A update B; B update A", Config{}},
		{"denied promotion", twoMembers, "A update B; B schedule", Config{Denials: true}},
		{"ordered", twoMembers, "A rotate; A update B; B disable", Config{Ordered: true}},
		{"deletion", twoMembers, "A schedule; B schedule", Config{}},
		{"deletion with expiry", twoMembers, "A schedule; B schedule", Config{Expiry: true}},
		{"slow rotation", twoMembers, "A rotate-slowly", Config{}},
		{"imported material", imported, "A import-new 2; B import 2; A rotate; B erase 1", Config{Ordered: true}},
		{"isolated replica", "A create; B isolate; A replicate B; A rotate", "B disable", Config{}},
		{"restored replica", twoMembers + "; B backup; A rotate", "B restore", Config{}},
		{"restored primary", twoMembers + "; A backup", "A rotate; A restore", Config{Ordered: true}},
		{"restore without a backup", twoMembers, "B restore", Config{}},
		{"two restores", twoMembers + "; B backup", "B restore; B restore", Config{Ordered: true}},
		{"backup at any time", twoMembers, "", Config{Alphabet: calls("B backup; B restore"), Budget: 2}},
		{"operators", twoMembers, "", Config{Alphabet: calls("A fence B; B promote; A update B"), Budget: 2}},
		{"three members", twoMembers + "; A replicate C", "A update B", Config{Regions: SuiteRegions()[:3]}},
	} {
		c := tc.config
		c.Setup = calls(tc.setup)
		if c.Regions == nil {
			c.Regions = SuiteRegions()[:2]
		}
		if tc.calls != "" {
			c.Calls = calls(tc.calls)
		}
		x := newSearch(c)
		if err := x.run(t.Context()); err != nil {
			t.Fatalf("%s: %v", tc.name, err)
		}
		reached := map[string]bool{}
		for _, e := range x.edges[1:] {
			if e.call != nil {
				reached[letters(x.describe(e))] = true
				continue
			}
			step := x.step(e)
			if e.denied {
				step.Region += " denies"
			}
			reached[letters(step.Region)+":"+eventNames(e.transition.events)] = true
		}
		fmt.Fprintf(&out, "%s: %d states, %d messages, %d outcomes\n",
			tc.name, len(x.edges), len(x.model.messages), len(x.outcomes))
		for _, line := range slices.Sorted(maps.Keys(reached)) {
			if !strings.HasSuffix(line, ":") {
				fmt.Fprintf(&out, "  %s\n", line)
			}
		}
	}
	checkGolden(t, "reach.golden", out.String())
}

// TestOutcomeReports records one outcome for each kind of scenario step. Package cluster/study/scenario
// checks that such scenarios reproduce their outcomes.
func TestOutcomeReports(t *testing.T) {
	var out strings.Builder
	for _, tc := range []struct {
		setup, calls string
		config       Config
		outcome      string
	}{
		{twoMembers, "A update B; B schedule", Config{}, "KMSInvalidStateException, ok"},
		{twoMembers, "A update B; B schedule", Config{}, "ok, KMSInvalidStateException => Enabled PRIMARY"},
		{"A create", "A replicate B; B disable", Config{}, "ok, KMSInvalidStateException"},
		{twoMembers, "A rotate; B schedule", Config{Expiry: true}, "ok, ok PendingDeletion"},
		{
			twoMembers + "; A replicate C; B schedule; C schedule", "B cancel",
			Config{Regions: SuiteRegions()[:3], Expiry: true},
			"NotFoundException",
		},
		// No scenario can force a denial, so this outcome keeps the trace of the exhaustive search.
		{"A create", "A replicate B", Config{Denials: true}, "ok => Enabled PRIMARY, missing"},
	} {
		c := tc.config
		c.Setup, c.Calls = calls(tc.setup), calls(tc.calls)
		if c.Regions == nil {
			c.Regions = SuiteRegions()[:2]
		}
		race, err := Outcomes(t.Context(), c)
		if err != nil {
			t.Fatalf("%s: %v", tc.calls, err)
		}
		i := slices.IndexFunc(race.Outcomes, func(o *Outcome) bool { return strings.HasPrefix(o.Text, tc.outcome) })
		if i < 0 {
			t.Fatalf("%s has no outcome %q", tc.calls, tc.outcome)
		}
		o := race.Outcomes[i]
		fmt.Fprintf(&out, "=== %s\nfrom %q: responses %q, timeout %t\n", o.Text, race.Initial, o.Responses, o.Timeout)
		fmt.Fprintf(&out, "--- trace\n%s\n--- steps\n", strings.Join(o.Trace, "\n"))
		for _, s := range o.Steps {
			fmt.Fprintln(&out, formatStep(s))
		}
		fmt.Fprintf(&out, "--- scenario\n%s\n", o.Scenario)
	}
	checkGolden(t, "outcomes.golden", out.String())
}

func formatStep(s Step) string {
	text := s.Region + ":"
	add := func(present bool, format string, args ...any) {
		if present {
			text += " " + fmt.Sprintf(format, args...)
		}
	}
	add(s.Call != 0, "call %d", s.Call)
	add(s.Response != nil, "→ %v", s.Response)
	add(s.Precheck != "", "from the precheck in %s", s.Precheck)
	add(s.From+s.Message != "", "%s from %s", s.Message, s.From)
	add(s.Timer != "", "%s", s.Timer)
	add(s.Events != nil, "%v", s.Events)
	add(s.Key != nil, "=> %v", s.Key)
	return text
}

// An outcome without a scenario is reported as the exhaustive search found it.
func TestOutcomeAgreesWithItsTrace(t *testing.T) {
	x := newSearch(Config{Regions: SuiteRegions()[:2], Setup: calls(twoMembers), Calls: calls("A update B; B schedule")})
	if err := x.run(t.Context()); err != nil || len(x.outcomes) == 0 {
		t.Fatalf("got %d outcomes: %v", len(x.outcomes), err)
	}
	for text, o := range x.outcomes {
		if !strings.HasPrefix(text, fmt.Sprintf("%v, %v =>", o.Responses[0], o.Responses[1])) {
			t.Errorf("%s has the responses %q", text, o.Responses)
		}
		if trace := strings.Join(o.Trace, "\n"); strings.Contains(trace, "handoff timeout") != o.Timeout {
			t.Errorf("%s has Timeout %t and the trace\n%s", text, o.Timeout, trace)
		}
	}
}

// A Region proceeds if the target of a precheck does not respond, which a scenario forces by pausing it.
func TestScenarioCanSkipPrecheck(t *testing.T) {
	x := newSearch(Config{Regions: SuiteRegions()[:2], Calls: calls("A update B")})
	at := converged(t, x.model, twoMembers)
	at[1] = at[1].call(one("B schedule")).to
	const request = "in A UpdatePrimaryRegion KeyId=$key PrimaryRegion=B"
	for mode, want := range map[linkMode][]string{
		flowing: {
			"A: UpdatePrimaryRegion B → KMSInvalidStateException, from the precheck in B",
			"lag all 1h", request, `expect error KMSInvalidStateException saying "… is pending deletion."`,
			"A: UpdatePrimaryRegion B → ok, with no response to the precheck",
			"lag all 1h", "sync pause B", request, "sync resume B",
		},
		paused: {"A: UpdatePrimaryRegion B → ok", request},
	} {
		var lines []string
		for _, next := range x.replayCall(&replay{replayKey: replayKey{regions: at, mode: mode}}, 0) {
			lines = append(append(lines, next.trace), next.lines...)
		}
		if got := letters(strings.Join(lines, "\n")); got != strings.Join(want, "\n") {
			t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
		}
	}
}

// A scenario can open a link only while lag holds the messages, and cannot move the clock for one timer alone.
func TestScenarioTakesOnlyStepsThatItCanForce(t *testing.T) {
	x := newSearch(Config{Regions: SuiteRegions()[:2], Expiry: true})
	at := converged(t, x.model, twoMembers)
	at[0], at[1] = at[0].call(one("A update B")).to, at[1].call(one("B schedule")).to
	const (
		converge = "the Regions converge (HandoffRefused, HandoffAborted)\n"
		timers   = "A: the handoff timeout passes (HandoffAborted), timeout\n" +
			"A: the handoff timeout passes (HandoffAborted); B: the waiting period ends (KeyDeleted), timeout\n"
		links = "B: receives the updates from A (RecordAccepted, HandoffRefused)\n" +
			"A: receives the updates from B (StatusReceived)\n"
	)
	for mode, want := range map[linkMode]string{flowing: timers, paused: converge + timers, held: converge + timers + links} {
		var got strings.Builder
		for _, next := range x.replaySteps(&replay{replayKey: replayKey{regions: at, mode: mode}}) {
			got.WriteString(letters(next.trace))
			if next.timeout {
				got.WriteString(", timeout")
			}
			got.WriteString("\n")
		}
		if got.String() != want {
			t.Errorf("in mode %d, got\n%swant\n%s", mode, got.String(), want)
		}
	}

	at = converged(t, x.model, twoMembers)
	if steps := x.replaySteps(&replay{replayKey: replayKey{regions: at, mode: held}}); len(steps) != 1 {
		t.Errorf("got %d steps for converged Regions, want only the end of the lag", len(steps))
	}
}

func TestSuite(t *testing.T) {
	var out strings.Builder
	for _, c := range Suite(SuiteOptions{Calls: 1, Members: 2, Replicate: true}) {
		fmt.Fprintf(&out, "%v after %v in %d Regions, expiry %t\n", c.Calls, c.Setup[2:], len(c.Regions), c.Expiry)
	}
	for _, replicate := range []bool{false, true} {
		pairs, setups := Suite(SuiteOptions{Calls: 2, Members: 2, Replicate: replicate}), 0
		for _, c := range pairs {
			setups += len(c.Setup) - 2
		}
		fmt.Fprintf(&out, "pairs with replicate %t: %d searches, %d deletions scheduled in setups\n",
			replicate, len(pairs), setups)
	}
	checkGolden(t, "suite.golden", out.String())
}
