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
	var played []Trial
	play := func(t Trial) (*Result, error) {
		played = append(played, t)
		report := &chaos.Report{LoadBegin: int64(time.Second)}
		if has(t, cause) && (has(t, earlier) || t.Interleaving%6 == 5) {
			example := []history.Entry{{End: int64(7500 * time.Millisecond)}}
			report.Verdicts = []clients.Verdict{{Checker: "linearizable", Violation: "x", Example: example}}
		}
		return &Result{Trial: t, Report: report}, nil
	}
	reports := 0
	s := shrinker{play: play, progress: func(int, Trial) { reports++ }}
	s.best, _ = play(trial)
	s.run()
	if got := s.best.Trial; len(got.Faults) != 1 || !has(got, cause) {
		t.Errorf("the faults are %q, want only %q", got.Faults, cause)
	}
	if first := played[1]; len(first.Faults) != 2 || has(first, later) || first.For != Duration(8*time.Second) {
		t.Errorf("the first run has %q for %s, want it to end after the violation", first.Faults, time.Duration(first.For))
	}
	if reports < 1 || reports > 4 {
		t.Errorf("%d runs printed %d lines of progress, want 1 to 4", len(played), reports)
	}
}

func TestShrunkTrialNamesTheSettingsThatItNeeds(t *testing.T) {
	trial := Settings{Nodes: 3, Pace: chaos.DefaultPace}.Trial(1)
	trial.Operations = []string{"Encrypt"}
	trial.FamiliesOnly = false
	trial.Requests.ByARN = 1
	trial.Tuning = Tuning{Election: milliseconds(150), ReadReplica: true, TornWrites: true, Batch: 4}
	trial.Tuning.Limits.CachedKeys = 1
	trial.Tuning.Limits.MessageTimeout = time.Second
	play := func(t Trial) (*Result, error) {
		report := new(chaos.Report)
		if t.Tuning.Election != 0 && t.Tuning.ReadReplica && t.Tuning.Limits.CachedKeys != 0 && len(t.Operations) > 0 {
			report.Verdicts = []clients.Verdict{{Checker: "fresh", Violation: "x"}}
		}
		return &Result{Trial: t, Report: report}, nil
	}
	s := shrinker{play: play, progress: func(int, Trial) {}}
	s.best, _ = play(trial)
	s.run()
	const want = "tuning.election=150ms tuning.readReplica=true tuning.limits.cachedKeys=1 operations=Encrypt"
	if got := strings.Join(s.best.Trial.Differences(), " "); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestGeneratedFaultsLoadAsASchedule(t *testing.T) {
	for seed := range uint64(40) {
		text := strings.Join(Settings{}.Trial(seed).Faults, "\n")
		if _, err := chaos.LoadSchedule(text, chaos.ClusterOverlaps); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestExitIsTheFirstViolation(t *testing.T) {
	verdicts := []clients.Verdict{{Checker: "fresh"}, {Checker: "settled", Violation: "x"}, {Checker: "exits", Violation: "y"}}
	r := &Result{Report: &chaos.Report{Verdicts: verdicts, LoadBegin: 1}, ExitedAt: 5}
	if at, known := r.violatedAt(); r.Violation().Checker != "exits" || at != 4 || !known {
		t.Errorf("got %s at %d", r.Violation(), at)
	}
}
