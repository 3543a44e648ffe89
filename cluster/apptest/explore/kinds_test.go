package explore

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// pairOptions returns the options for a search of a pair's version, with a replicated key that has
// alias/orders in both Regions.
func pairOptions(t *testing.T, name, version string, only ...Kind) Options {
	o := testOptions(t, program(name, version))
	var err error
	o.Seeds, err = seed.Parse([]byte("keys: [{keyId: "+globalKey+
		", aliases: [alias/orders], replicas: [{region: eu-west-1, aliases: [alias/orders]}]}]"), builtin.Set())
	must(t, err)
	o.Regions, o.Only = []string{"us-east-1", "eu-west-1", "ap-southeast-2"}, only
	must(t, o.Seeds.AssignRegions(o.Regions))
	return o
}

func withFault(id string) func(*Options) {
	return func(o *Options) { o.Faults = []Fault{fault(id)} }
}

func TestPairs(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	isFixed := func(o *Options) bool { return slices.Contains(o.Command, "fixed") }
	for _, c := range []struct {
		name    string
		only    Kind
		change  func(*Options)
		fault   string
		verdict Verdict
		text    string // part of the report on the buggy version
	}{
		{"find-alias", ShortPage, nil, "short-page:ListAliases", Failure, "API_ListAliases.html"},
		{"enable-rotation", PrimaryMoved, nil, "primary-moved", Failure, "UnsupportedOperationException"},
		{"ensure-key", TwoInstances, nil, "two-instances", Leak, "AlreadyExistsException  <- fault"},
		{"use-replica", "", withFault("stale-read:Encrypt,after=ReplicateKey"), "stale-read:Encrypt,after=ReplicateKey", Failure, ""},
		{"new-aliased-key", "", withFault("lasting-error:CreateAlias"), "lasting-error:CreateAlias", Note, "leaves a new key behind"},
		{"lock-out", "", withFault("lasting-error:TagResource"), "lasting-error:TagResource", WrongState, "lacks tag a=b"},
		{"rotate", Lag, func(o *Options) {
			o.Check = shellquote.Script(program("check-rotated")...)
			if isFixed(o) { // it polls for as long as the lag lasts
				o.Lag = time.Second
			}
		}, "lag", WrongState, "the check exited with code"},
		{"fail-over", SilentRegion, func(o *Options) {
			o.SurviveOutage = []string{"us-east-1"}
			if !isFixed(o) { // it waits forever
				o.HangLimit = 100 * time.Millisecond
			}
		}, "hang:us-east-1", Hang, "still waiting for us-east-1 after 100ms"},
		{"catch-errors", Outage, func(o *Options) {
			o.SurviveOutage = []string{"us-east-1"}
		}, "outage:us-east-1,mode=refuse", Failure, "us-east-1 closes connections"},
		{"await-rotation", Outage, func(o *Options) {
			o.SurviveOutage = []string{"eu-west-1"}
		}, "outage:eu-west-1", Failure, "the rotation is not complete"},
		{"rotate-manually", "", func(o *Options) {
			o.Setup = shellquote.Script(program("new-aliased-key")...)
			withFault("lasting-error:UpdateAlias")(o)
		}, "lasting-error:UpdateAlias", WrongState, "lacks alias/new of new key"},
	} {
		for _, version := range []string{"buggy", "fixed"} {
			t.Run(c.name+"/"+version, func(t *testing.T) {
				t.Parallel()
				o := pairOptions(t, c.name, version, c.only)
				if c.change != nil {
					c.change(&o)
				}
				r, err := Explore(t.Context(), o)
				must(t, err)
				i := slices.IndexFunc(r.Runs, func(run *Run) bool { return run.Fault.String() == c.fault })
				if i < 0 {
					t.Fatalf("%s was not injected: %s", c.fault, r)
				}
				missesOutage := c.name == "await-rotation" // it never calls the Region that fails
				if (r.Problem != "") != missesOutage {
					t.Errorf("got the problem %q, want one only if no call meets the outage: %s", r.Problem, r)
				}
				if version == "fixed" && len(r.Findings) > 0 {
					t.Errorf("want no finding: %s", r)
				}
				hasBug := r.Runs[i].Verdict == c.verdict && strings.Contains(r.String(), c.text)
				if hasBug != (version == "buggy") {
					t.Errorf("only the buggy version must get %s with %q: %s", c.verdict, c.text, r)
				}
			})
		}
	}
}

func TestMovedAlias(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	r := wantVerdicts(t, pairOptions(t, "round-trip", "buggy", AliasMoved), map[string]Verdict{"alias-moved:Decrypt": Failure})
	if !strings.Contains(r.String(), "Operator   Someone must point the alias") {
		t.Errorf("the finding does not name the operator's action: %s", r)
	}
	wantVerdicts(t, pairOptions(t, "round-trip", "fixed"), nil)
}

func TestFinalStateNotes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][]Cause{
		"add-replica":   {unreplicatedAlias, unreplicatedGrant},
		"delete-family": {undeletedReplica},
	} {
		for version, want := range map[string][]Cause{"buggy": want, "fixed": nil} {
			t.Run(name+"/"+version, func(t *testing.T) {
				t.Parallel()
				o := pairOptions(t, name, version)
				withFault("transient-error:" + map[string]string{"add-replica": "CreateGrant", "delete-family": "ScheduleKeyDeletion"}[name])(&o)
				r := wantVerdicts(t, o, nil)
				var page, junit strings.Builder
				must(t, r.WriteHTML(&page))
				must(t, r.WriteJUnit(&junit))
				if len(r.Notes) != len(want) || len(r.Findings) > 0 {
					t.Errorf("want %d notes: %s", len(want), r)
				}
				for _, cause := range want {
					for _, text := range []string{r.String(), page.String(), junit.String()} {
						if !strings.Contains(text, cause.Title) {
							t.Errorf("no note %q in %s", cause.Title, text)
						}
					}
				}
			})
		}
	}
}

func TestFlawsOfSetupGetNoNote(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "round-trip", "fixed", LastingError)
	o.Setup = shellquote.Script(program("add-replica")...)
	if r := wantVerdicts(t, o, nil); len(r.Notes) > 0 {
		t.Errorf("the report has %d notes, want none:\n%s", len(r.Notes), r)
	}
}

func TestMovedAliasKeepsReplicasAndGrants(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "grantee", "")
	o.Setup = shellquote.Script(program("add-replica", "fixed")...)
	withFault("alias-moved:Encrypt")(&o)
	wantVerdicts(t, o, nil)
}

func TestMarkedSetupGetsNoFaults(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "marked-round-trip", "buggy")
	o.Exclude = []Kind{TransientError, LastingError, Outage}
	r := wantVerdicts(t, o, map[string]Verdict{"alias-moved:Decrypt": Failure})
	var operations []string
	for _, c := range r.Calls {
		operations = append(operations, c.Operation)
	}
	if !slices.Equal(operations, []string{"GenerateRandom", "Encrypt", "Decrypt"}) {
		t.Errorf("recorded %v: %s", operations, r)
	}
}

func TestEachClientIsTestedForRetries(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "second-client", "buggy", TransientError)
	var progress strings.Builder
	o.Progress = func(format string, args ...any) { fmt.Fprintf(&progress, format+"\n", args...) }
	r := wantVerdicts(t, o, map[string]Verdict{
		"transient-error:GenerateRandom,region=eu-west-1,error=ThrottlingException":  Failure,
		"transient-error:GenerateRandom,region=eu-west-1,error=KMSInternalException": Failure,
	})
	wantText(t, progress.String(), `
running the command without faults (1 of 2)
running the command without faults (2 of 2)
2 calls, 4 possible faults, 3 to try
  2 left  passed       transient-error:DescribeKey,region=us-east-1,error=ThrottlingException
  1 left  passed       transient-error:DescribeKey,region=us-east-1,error=KMSInternalException
  1 left  failure      transient-error:GenerateRandom,region=eu-west-1,error=ThrottlingException
  0 left  failure      transient-error:GenerateRandom,region=eu-west-1,error=KMSInternalException`)
	if r.PossibleFaults != 4 {
		t.Errorf("the report has %d possible faults", r.PossibleFaults)
	}
}

func TestHeldRequestBlocksNoOther(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "hedge", "")
	withFault("transient-error:Encrypt,region=eu-west-1")(&o)
	wantVerdicts(t, o, nil)
}

func TestCommandCannotRemoveTheFault(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "heal-and-stop", "")
	withFault("transient-error:DescribeKey")(&o)
	wantVerdicts(t, o, map[string]Verdict{"transient-error:DescribeKey": Failure})
}

func TestUnreachedFaultIsTriedAgain(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	o := pairOptions(t, "vary-region", "")
	o.Env = append(o.Env, "COUNTER="+filepath.Join(t.TempDir(), "counter"))
	withFault("transient-error:Encrypt,region=eu-west-1")(&o)
	wantVerdicts(t, o, nil) // at the fifth try
}

func TestSearchWithoutFaultsIsInconclusive(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	r, err := Explore(t.Context(), pairOptions(t, "round-trip", "fixed", ShortPage))
	must(t, err)
	if !strings.Contains(r.Problem, "no fault") {
		t.Errorf("problem %q lacks %q:\n%s", r.Problem, "no fault", r)
	}
}

func TestCheckMustPassWithoutFaults(t *testing.T) {
	t.Parallel()
	o := pairOptions(t, "round-trip", "fixed")
	o.Check = "exit 7"
	r, err := Explore(t.Context(), o)
	must(t, err)
	if got, want := r.Problem, "the check exited with code 7 without faults"; got != want {
		t.Errorf("problem = %q, want %q", got, want)
	}
}
