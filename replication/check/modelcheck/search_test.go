package modelcheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// calls parses a list such as "A create; A replicate B; B import 1".
func calls(text string) (all []Call) {
	operations := map[string]string{
		"create": Create, "create-external": CreateExternal, "replicate": Replicate, "update": Update,
		"schedule": Schedule, "cancel": Cancel, "disable": Disable, "rotate": Rotate, "import": Import,
		"erase": DeleteMaterial, "fence": fence, "promote": promote, "backup": backUp, "restore": restore, "isolate": isolate,
		"rotate-slowly": rotateSlowly, "import-new": Import,
	}
	for one := range strings.SplitSeq(text, ";") {
		words := strings.Fields(one)
		c := Call{Region: SuiteRegions()[words[0][0]-'A'], Operation: operations[words[1]]}
		if len(words) > 2 && words[2] >= "A" {
			c.Target = SuiteRegions()[words[2][0]-'A']
		} else if len(words) > 2 {
			c.Material = words[2]
		}
		if words[1] == "import-new" {
			c.ImportType = NewMaterial
		}
		all = append(all, c)
	}
	return all
}

// inBoth returns the listed calls in both A and B. "peer" stands for the other of the two.
func inBoth(text string) []Call {
	in := func(self, peer string) []Call {
		return calls(self + strings.NewReplacer(";", ";"+self, "peer", peer).Replace(text))
	}
	return append(in("A ", "B"), in("B ", "A")...)
}

// check runs the searches. Each must complete, unless it sets its own state limit.
func check(t *testing.T, configs ...Config) {
	t.Helper()
	total, largest := 0, 0
	for i, c := range configs {
		states, err := Check(t.Context(), c)
		if c.MaxStates > 0 && errors.Is(err, ErrStateLimit) {
			t.Logf("bounded: only the %d states nearest to the start were checked", states)
		} else if err != nil {
			t.Fatalf("%v\nin %d states; setup %v, calls %v, expiry %v", err, states, c.Setup, c.Calls, c.Expiry)
		}
		total, largest = total+states, max(largest, states)
		if (i+1)%50 == 0 || i+1 == len(configs) {
			t.Logf("%d of %d searches: %d states, at most %d in one", i+1, len(configs), total, largest)
		}
	}
}

// withDenials lets the Regions of each search deny replicas and promotions.
func withDenials(configs []Config) []Config {
	for i := range configs {
		configs[i].Denials = true
	}
	return configs
}

// TestTwoRegions checks every pair and triple of calls on a primary and one replica, and short
// histories in which a Region denies a replica or its promotion.
func TestTwoRegions(t *testing.T) {
	sizetest.Slow(t)
	t.Run("pairs", func(t *testing.T) { check(t, Suite(SuiteOptions{Calls: 2, Members: 2})...) })
	t.Run("triples", func(t *testing.T) { check(t, Suite(SuiteOptions{Calls: 3, Members: 2})...) })
	t.Run("denials", func(t *testing.T) {
		creation := Config{
			Regions: SuiteRegions()[:2], Setup: calls("A create"), Expiry: true, Budget: 3,
			Alphabet: inBoth("replicate peer; update peer; schedule; rotate"),
		}
		check(t, withDenials(append(Suite(SuiteOptions{Calls: 2, Members: 2}), creation))...)
	})
}

// The searches with denials must reach both kinds of denial, or they would check nothing new.
func TestDenialsAreReached(t *testing.T) {
	for want, c := range map[string]Config{
		"ReplicaRefused": {Setup: calls("A create"), Calls: calls("A replicate B")},
		"HandoffRefused": {Setup: calls("A create; A replicate B"), Calls: calls("A update B")},
	} {
		c.Regions = SuiteRegions()[:2]
		for _, c.Denials = range []bool{false, true} {
			x := newSearch(c)
			if err := x.run(t.Context()); err != nil {
				t.Fatal(err)
			}
			reached := slices.ContainsFunc(x.edges[1:], func(e edge) bool { return strings.Contains(x.describe(e), want) })
			if reached != c.Denials {
				t.Errorf("with Denials %t, %s is reached: %t", c.Denials, want, reached)
			}
		}
	}
}

// TestExhaustive runs the searches that are too slow for every test run. The mutant table in
// keyengine/family refers to them by name.
func TestExhaustive(t *testing.T) {
	sizetest.OnRequest(t, "soak PART=modelcheck")
	const bounded = 25_000 // searches with restores are too large to complete
	two, three := SuiteRegions()[:2], SuiteRegions()[:3]
	sequences := func(setup, alphabet string, maxStates int) Config {
		return Config{Regions: two, Setup: calls(setup), Alphabet: inBoth(alphabet), Budget: 3, Expiry: true, MaxStates: maxStates}
	}
	for _, test := range []struct {
		name    string
		configs []Config
	}{
		{"operator", []Config{
			sequences("A create; A replicate B", "replicate peer; update peer; schedule; rotate; fence peer; promote", 0),
		}},
		{"imported", []Config{sequences(
			"A create-external; A import 1; A replicate B; B import 1",
			"import 1; import-new 2; import 2; erase 1; erase 2; rotate; update peer; promote; fence peer", 0,
		)}},
		{"slow-rotation", []Config{
			sequences("A create; A replicate B", "rotate-slowly; update peer; schedule; promote", 0),
			{
				Regions: two, Setup: calls("A create-external; A import 1; A replicate B; B import 1; A import-new 2; B import 2"),
				Calls: calls("A rotate-slowly; B erase 2; A update B"),
			},
			{
				Regions: two, Setup: calls("A create-external; A import 1; A replicate B; B import 1; A import-new 2; B import 2"),
				Calls: calls("A rotate-slowly; A erase 2; A import-new 3; B import 3"), Ordered: true,
			},
		}},

		// Schedules that need three Regions and a particular history.
		{"recreated-replica", []Config{{
			Regions: three, Setup: calls("A create; A replicate B; A replicate C"),
			Calls: calls("A rotate; A fence B; A replicate B"), Ordered: true,
		}}},
		{"omitted-replica", []Config{
			{Regions: three, Setup: calls("A create; A replicate B"), Calls: calls("A replicate C; B promote")},
			{
				Regions: three, Setup: calls("A create; A replicate B"),
				Calls: calls("A replicate C; B promote; B replicate C"), MaxStates: bounded,
			},
			{
				Regions: three, Setup: calls("A create; A replicate B"),
				Calls: calls("A replicate C; B promote; B schedule"), Expiry: true, MaxStates: bounded,
			},
		}},
		{"last-copy", []Config{{
			Regions: three, Setup: calls("A create; A replicate B; A replicate C; A backup; C backup; A rotate; B schedule"),
			Calls: calls("A restore; C restore"), Expiry: true, MaxStates: bounded,
		}}},
		{"missed-handoff", []Config{{
			Regions: three, Setup: calls("A create; A replicate B; B backup; A rotate; C isolate; A replicate C; A update B; A schedule"),
			Calls: calls("B restore"), Expiry: true, MaxStates: bounded,
		}}},
		{"two-restores", []Config{{
			Regions: three, Setup: calls("A create; A replicate B; A backup; B backup; A rotate; C isolate; A replicate C"),
			Calls: calls("A restore; B restore"), MaxStates: 2 * bounded,
		}}},

		{"restore-from-backup", []Config{
			sequences("A create; A replicate B; A backup; B backup", "restore; rotate; update peer; schedule", bounded),
		}},
		{"restore-without-backup", []Config{
			sequences("A create; A replicate B; B backup", "restore; rotate; update peer; schedule", bounded),
		}},
		{"fence-during-recovery", []Config{{
			Regions: two, Setup: calls("A create; A replicate B; A backup; A rotate; A update B"),
			Calls: calls("A restore; A fence B; A rotate"), Ordered: true, MaxStates: bounded,
		}, {
			Regions: two, Setup: calls("A create; A replicate B; A fence B; A backup"),
			Calls: calls("A rotate; A restore"), Ordered: true, MaxStates: bounded,
		}}},
		{"denied-triples", withDenials(Suite(SuiteOptions{Calls: 3, Members: 2}))},
		{"denied-operator", withDenials([]Config{sequences("A create", "replicate peer; update peer; rotate; fence peer; promote", 0)})},
		{"three-member-pairs", Suite(SuiteOptions{Calls: 2, Members: 3})},
	} {
		t.Run(test.name, func(t *testing.T) { check(t, test.configs...) })
	}
}

// TestOrphanMayTrustDelayedResponse covers a loss that no protocol can prevent: the primary reports
// that it holds the key material and then loses its log, and the orphan erases its copy when the
// report arrives. The checker must not count that as a violation.
func TestOrphanMayTrustDelayedResponse(t *testing.T) {
	check(t, Config{
		Regions: SuiteRegions()[:2], Setup: calls("A create; A replicate B; B backup; B schedule"),
		Calls: calls("A restore; B restore"), Expiry: true,
	})
}

// TestNewPrimaryKnowsItsReplicasExist checks that the primary can move straight back, before the
// old primary's first status arrives.
func TestNewPrimaryKnowsItsReplicasExist(t *testing.T) {
	x := newSearch(Config{Regions: SuiteRegions()[:2], Setup: calls("A create; A replicate B"), Calls: calls("A update B; B update A")})
	if err := x.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, r := range x.model.regions {
		for c, result := range r.calls {
			if strings.Contains(result.response.Message, "creating") {
				t.Fatalf("%v at key record %v reports an Enabled replica as creating", c, r.key.Record.Version)
			}
		}
	}
}

func TestIncompleteSearchIsAnError(t *testing.T) {
	c := Config{Regions: SuiteRegions()[:2], Setup: calls("A create; A replicate B"), Calls: calls("A update B; A rotate"), MaxStates: 10}
	if _, err := Outcomes(t.Context(), c); !errors.Is(err, ErrStateLimit) {
		t.Errorf("got %v, want ErrStateLimit", err)
	} else if want := fmt.Sprintf("the search reached its state limit of %d", c.MaxStates); err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Outcomes(ctx, c); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

func TestOutcomes(t *testing.T) {
	race, err := Outcomes(t.Context(), Config{
		Regions: SuiteRegions()[:2], Setup: calls("A create; A replicate B"), Calls: calls("A update B; B schedule"),
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range race.Outcomes {
		got = append(got, fmt.Sprint(o.Text, " timeout=", o.Timeout))
		keys, responses := slices.Clone(race.Initial), make([]Response, len(race.Calls))
		for _, s := range o.Steps {
			if s.Key != nil {
				keys[slices.Index(race.Regions, s.Region)] = *s.Key
			}
			if s.Response != nil {
				responses[s.Call-1] = *s.Response
			}
		}
		if timer := slices.ContainsFunc(o.Steps, func(s Step) bool { return s.Timer == handoffTimesOut.String() }); timer != o.Timeout {
			t.Errorf("%s: a timeout in the steps is %t, but in the trace %t", o.Text, timer, o.Timeout)
		}
		if !slices.Equal(keys, o.Keys) || !slices.Equal(responses, o.Responses) {
			t.Errorf("%s: the steps lead to %v => %v", o.Text, responses, keys)
		}
	}
	want := []string{
		"KMSInvalidStateException, ok PendingDeletion => Enabled PRIMARY, PendingDeletion REPLICA timeout=false",
		"ok, KMSInvalidStateException => Enabled PRIMARY, Enabled REPLICA timeout=true",
		"ok, KMSInvalidStateException => Enabled REPLICA, Enabled PRIMARY timeout=false",
		"ok, ok PendingDeletion => Enabled PRIMARY, PendingDeletion REPLICA timeout=false",
		"ok, ok PendingReplicaDeletion => Enabled REPLICA, PendingReplicaDeletion PRIMARY timeout=false",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got outcomes\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// The primary and a replica must both come to announce a generation, or no search would check that.
func TestAnnouncementsAreReached(t *testing.T) {
	for race, sender := range map[string]int{"A replicate C; B promote": 1, "B promote; B replicate C": 2} {
		x := newSearch(Config{Regions: SuiteRegions()[:3], Setup: calls("A create; A replicate B"), Calls: calls(race)})
		if err := x.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		reached := false
		for _, m := range x.model.messages {
			reached = reached || (m.request.Announcement && m.response == nil && m.from == sender)
		}
		if !reached {
			t.Errorf("%s: no announcement from %s", race, x.Regions[sender])
		}
	}
}

// Check visits every reachable state and returns their number. The error is a [*Violation] if the
// protocol is wrong, and wraps [ErrStateLimit] if the search is incomplete.
func Check(ctx context.Context, c Config) (states int, err error) {
	x := newSearch(c)
	err = x.run(ctx)
	return len(x.edges), err
}

// An import is two requests, and only the first is rejected while the primary moves.
func TestImportDuringMoveMayLackItsParameters(t *testing.T) {
	race, err := Outcomes(t.Context(), Config{
		Regions: SuiteRegions()[:2],
		Setup:   calls("A create-external; A import 1; A replicate B; B import 1"),
		Calls:   calls("A update B; A import 1"),
	})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range race.Outcomes {
		got = append(got, o.Responses[1].String())
	}
	slices.Sort(got)
	if got, want := slices.Compact(got), []string{"KMSInvalidStateException", "ok"}; !slices.Equal(got, want) {
		t.Errorf("the import's responses are %q, want %q", got, want)
	}
}
