package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/evidence"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
)

// A run that is longer than longRun is better split into seeds of suggestedRun each.
const (
	longRun      = 30 * time.Minute
	suggestedRun = 10 * time.Minute
)

// suggestSeeds tells the user of a long run how to bound its memory.
func (a *app) suggestSeeds(c *chaosFlags) {
	if c.For <= longRun || a.json {
		return
	}
	seeds := int(c.For.Round(suggestedRun)/suggestedRun) * max(c.simulation.seeds, 1)
	a.note("a run is held in memory, and checked only at its end; `meridian chaos --for %dm --seeds %d` "+
		"tests as long on new clusters, and stops at the first failure", int(suggestedRun.Minutes()), seeds)
}

// checkSearchFlags validates --seeds and the flags that go with it, for real processes and simulations alike.
func checkSearchFlags(cmd *cobra.Command, s *simulateFlags) error {
	if !cmd.Flags().Changed("seeds") {
		if name := firstChanged(cmd, seedSearchFlags...); name != "" {
			return fmt.Errorf("--%s requires --seeds", name)
		}
		return nil
	}
	switch {
	case s.seeds < 1:
		return errors.New("--seeds must be at least 1")
	case s.stopAfter < 0:
		return errors.New("--stop-after must not be negative")
	case cmd.Flags().Changed("running"):
		return errors.New("--seeds cannot be used with --running: each seed gets a new cluster")
	}
	if name := firstChanged(cmd, "print", "record", "report", "logs", "trace"); name != "" {
		return fmt.Errorf("--seeds cannot be used with --%s, which is for a single run", name)
	}
	return nil
}

// A seedSearch plays consecutive seeds on real processes, one at a time. Its JSON fields mean the same as those of a
// simulated search.
type seedSearch struct {
	chaos.Tally
	Seeds    int               `json:"seeds"`
	Next     uint64            `json:"nextSeed"` // the lowest seed that was not played
	Calls    int               `json:"calls"`
	Faults   int               `json:"faults"`
	Problems map[uint64]string `json:"problems,omitempty"` // why seeds did not pass
	Failure  *chaos.Report     `json:"failure,omitempty"`  // the lowest seed that a checker did not pass
	Evidence map[uint64]string `json:"evidence,omitempty"` // by seed, the recording; the rest is beside it

	violation *chaos.Report // the first
}

// A seedRunner runs the seed o.Seed on a new cluster; see runSeed.
type seedRunner func(ctx context.Context, o *chaosFlags) (*chaos.Report, *evidence.Files, error)

// searchRealSeeds implements --seeds without --simulate. The summary is printed even if the search is interrupted.
func (a *app) searchRealSeeds(ctx context.Context, c *chaosFlags, play seedRunner) error {
	s := &seedSearch{Next: c.Seed, Problems: map[uint64]string{}, Evidence: map[uint64]string{}}
	s.Tally = chaos.NewTally(buildVersion())
	flags, began := &c.simulation, time.Now()
	for n := range flags.seeds {
		c.Seed = s.Next
		seedBegan := time.Now()
		report, kept, err := play(ctx, c)
		if errors.Is(err, operate.ErrUsage) {
			return err
		}
		if kept != nil {
			a.printEvidence(kept)
			s.Evidence[c.Seed] = kept.Recording
		}
		unfinished := report == nil || (report.Stopped != "" && !report.Violated())
		if ctx.Err() != nil && unfinished {
			break
		}
		outcome := s.add(report, err)
		s.AddSeed(c.Seed, report, s.Problems[c.Seed], time.Since(seedBegan))
		a.note("%d/%d seed %d %s", n+1, flags.seeds, c.Seed, outcome)

		late := flags.stopAfter > 0 && time.Since(began) >= flags.stopAfter
		failed := len(s.Problems) > 0 && !flags.keepGoing
		if late || failed || ctx.Err() != nil {
			break
		}
	}

	if ctx.Err() != nil {
		s.MarkIncomplete()
	}
	outcome := evidence.SearchOutcome{Seeds: s.Seeds, Faults: s.Faults, Problems: s.Problems, Failure: s.Failure}
	if s.Failure != nil {
		outcome.Recording = s.Evidence[s.Failure.Seed]
	}
	err := a.showChaos(s, s.String(), evidence.SummarizeSearch(outcome, c.rerun))
	err = errors.Join(err, c.writeJUnit(&s.Tally))
	switch {
	case s.violation != nil:
		if c.shrink {
			a.shrinkRun(ctx, *c, s.violation, a.runSeedQuietly)
		}
		return errors.Join(err, errReported)
	case len(s.Problems) > 0:
		return errors.Join(err, errInconclusive)
	case ctx.Err() != nil:
		return fmt.Errorf("%w: stopped after %d of %s", operate.ErrUnknown, s.Seeds, view.Count(flags.seeds, "seed"))
	}
	return err
}

// writeJUnit writes the JUnit report, if --junit asks for one.
func (c *chaosFlags) writeJUnit(t *chaos.Tally) error {
	if c.junit == "" {
		return nil
	}
	return writeReport(c.junit, func(w io.Writer) error { return t.WriteJUnit(w, c.rerun.Line) })
}

// add counts the next seed, which has a report or else an error, and returns its outcome for the progress line.
func (s *seedSearch) add(report *chaos.Report, err error) (outcome string) {
	seed := s.Next
	s.Next++
	if report == nil {
		s.Problems[seed] = problemOf(nil, err)
		return "has no result"
	}
	s.Seeds++
	s.Calls += report.Calls
	s.Faults += report.InjectedCount

	if problem := problemOf(report, nil); problem != "" {
		s.Problems[seed] = problem
		s.Failure = cmp.Or(s.Failure, report)
	}
	if report.Violated() {
		s.violation = cmp.Or(s.violation, report)
	}
	return report.Result()
}

// problemOf returns why a run did not pass, or "" if it did. The run has a report, or else an error.
func problemOf(r *chaos.Report, err error) string {
	if r == nil {
		return message(err)
	}
	for _, v := range r.Verdicts {
		if v.Violation != "" {
			return v.Checker + ": " + v.Violation
		}
	}
	for _, v := range r.Verdicts {
		if v.Undecided != "" {
			return v.Checker + " is undecided: " + v.Undecided
		}
	}
	return ""
}

func (s *seedSearch) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s and %s\n",
		view.Count(s.Seeds, "seed"), view.Count(s.Calls, "call"), view.Count(s.Faults, "fault"))
	for _, seed := range slices.Sorted(maps.Keys(s.Problems)) {
		fmt.Fprintf(&b, "seed %d: %s\n", seed, s.Problems[seed])
		if recording := s.Evidence[seed]; recording != "" {
			fmt.Fprintf(&b, "  evidence: %s*\n", recording)
		}
	}
	fmt.Fprintf(&b, "to continue the search, use --seed %d\n", s.Next)
	if s.Failure != nil {
		fmt.Fprintf(&b, "\n%s", s.Failure)
	}
	return b.String()
}
