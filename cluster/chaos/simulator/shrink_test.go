package simulator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
)

// TestShrinkFindsTheOneFault shrinks a race that shows in only one of six interleavings once the fault before its
// cause is gone.
func TestShrinkFindsTheOneFault(t *testing.T) {
	const earlier, cause, later = "kill us-east-1/1 for 1s", "kill us-east-1/2 for 1s", "kill us-east-1/3 for 1s"
	trial := Settings{For: time.Minute, Nodes: 3}.Trial(1)
	trial.Faults = []string{"1s " + earlier, "5s " + cause, "9s " + later}
	has := func(t Trial, fault string) bool {
		return slices.ContainsFunc(t.Faults, func(line string) bool { return strings.HasSuffix(line, fault) })
	}
	play := func(t Trial) (*Result, error) {
		report := &chaos.Report{LoadBegin: int64(time.Second)}
		if has(t, cause) && (has(t, earlier) || t.Interleaving%6 == 5) {
			example := []history.Entry{{End: int64(7500 * time.Millisecond)}}
			report.Verdicts = []clients.Verdict{{Judge: "linearizable", Violation: "x", Example: example}}
		}
		return &Result{Trial: t, Report: report}, nil
	}
	var steps []ShrinkStep
	s := shrinker{play: play, progress: func(step ShrinkStep) { steps = append(steps, step) }}
	s.best, _ = play(trial)
	s.run()
	if got := s.best.Trial; len(got.Faults) != 1 || !has(got, cause) {
		t.Errorf("the faults are %q, want only %q", got.Faults, cause)
	}
	if first := steps[0].Trial; len(first.Faults) != 2 || has(first, later) || first.For != Duration(8*time.Second) {
		t.Errorf("the first run has %q for %s, want it to end after the violation", first.Faults, time.Duration(first.For))
	}
	if steps[1].Fails || steps[len(steps)-1].Number != len(steps) {
		t.Errorf("not every run is reported: %+v", steps)
	}
}

func TestExitIsTheFirstViolation(t *testing.T) {
	verdicts := []clients.Verdict{{Judge: "fresh"}, {Judge: "settled", Violation: "x"}, {Judge: "exits", Violation: "y"}}
	r := &Result{Report: &chaos.Report{Verdicts: verdicts, LoadBegin: 1}, ExitedAt: 5}
	if at, known := r.violatedAt(); r.Violation().Judge != "exits" || at != 4 || !known {
		t.Errorf("got %s at %d", r.Violation(), at)
	}
}
