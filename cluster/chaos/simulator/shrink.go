package simulator

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/internal/shrink"
)

// Numbers of goroutine orders that a smaller trial gets to show the failure in. Removing a fault shifts everything
// after it, which can hide a race that the fault had no part in. Most tries are coarse, and a miss costs little,
// because each remaining fault gets a thorough try at the end, when runs are cheapest.
const (
	coarseOrders   = 2
	thoroughOrders = 8
)

// Shrink returns the result of a smaller trial in which the same checker finds a violation. It calls progress after
// each of its few stages that has made the trial smaller. If ctx ends, it returns the smallest so far.
func (r Runner) Shrink(ctx context.Context, failure *Result, progress func(runs int, smallest Trial)) *Result {
	s := shrinker{best: failure, progress: progress}
	s.play = func(t Trial) (*Result, error) { return r.Run(ctx, Job{Trial: t}) }
	s.run()
	return s.best
}

type shrinker struct {
	best     *Result
	runs     int
	play     func(Trial) (*Result, error)
	progress func(runs int, smallest Trial)
}

// try changes a copy of the best trial, and keeps it if it still fails in one of the given number of
// interleavings.
func (s *shrinker) try(orders int, change func(*Trial)) bool {
	t := s.best.Trial
	change(&t)
	for range orders {
		result, err := s.play(t)
		if err != nil { // the trial is invalid, or shrinking was interrupted
			return false
		}
		s.runs++
		if result.Violation().Checker == s.best.Violation().Checker {
			s.best = result
			return true
		}
		t.Interleaving++
	}
	return false
}

// run first applies the reductions that make the later runs cheapest.
func (s *shrinker) run() {
	for _, stage := range []func(){s.shrinkFaults, s.shrinkCluster, s.removeEachFault, s.shrinkWorkload} {
		before := s.best.Trial.String()
		stage()
		if s.best.Trial.String() != before {
			s.progress(s.runs, s.best.Trial)
		}
	}
	s.best.Trial.Aim = "" // its faults may be gone
}

// shrinkFaults removes the faults and the load that one interleaving does not need.
func (s *shrinker) shrinkFaults() {
	s.truncateAtViolation()
	shrink.List(s.best.Trial.Faults, func(faults []string) bool {
		return s.try(1, func(t *Trial) { t.Faults = faults })
	})
	s.truncateAtViolation()
	s.shrinkTime()
}

// shrinkMargin is the load that stays before the first fault, and after the last fault or the violation.
const shrinkMargin = time.Second

// truncateAtViolation drops the faults and the load that come after the violation. The run is the same up to that
// moment, so one interleaving is enough.
func (s *shrinker) truncateAtViolation() {
	at, known := s.best.violatedAt()
	if !known {
		return
	}
	schedule, _ := s.best.Trial.Schedule() // it has been played
	earlier := slices.DeleteFunc(schedule, func(f chaos.Fault) bool { return f.At > at })
	end := min(s.best.Trial.For, Duration(max(at, 0).Truncate(time.Second)+2*shrinkMargin))
	if len(earlier) == len(s.best.Trial.Faults) && end == s.best.Trial.For {
		return
	}
	s.try(1, func(t *Trial) {
		t.Faults = scheduleLines(earlier)
		t.For = end
	})
}

// removeEachFault keeps only the faults without which no interleaving fails.
func (s *shrinker) removeEachFault() {
	removed := false
	for i := len(s.best.Trial.Faults) - 1; i >= 0; i-- {
		if s.try(thoroughOrders, func(t *Trial) { t.Faults = slices.Delete(slices.Clone(t.Faults), i, i+1) }) {
			removed = true
		}
	}
	if removed {
		s.shrinkTime()
	}
}

// shrinkWorkload removes clients and operations.
func (s *shrinker) shrinkWorkload() {
	if s.best.Trial.ExtraClients {
		s.try(1, func(t *Trial) { t.ExtraClients, t.FamiliesOnly = false, false })
	}
	for shrunk := true; shrunk && s.best.Trial.Clients > 1; {
		shrunk = s.try(1, func(t *Trial) { t.Clients /= 2 })
	}
	shrink.List(s.best.Trial.Operations, func(operations []string) bool {
		return s.try(1, func(t *Trial) { t.Operations = operations })
	})
}

// shrinkTime removes the load after the last fault, and then the load before the first.
func (s *shrinker) shrinkTime() {
	schedule, _ := s.best.Trial.Schedule() // it has been played
	if end := Duration(schedule.End() + 2*shrinkMargin); end < s.best.Trial.For {
		s.try(coarseOrders, func(t *Trial) { t.For = end })
	}
	if len(schedule) == 0 || schedule[0].At <= shrinkMargin {
		return
	}
	earlier := schedule[0].At - shrinkMargin
	for i := range schedule {
		schedule[i].At -= earlier
	}
	s.try(coarseOrders, func(t *Trial) {
		t.Faults = scheduleLines(schedule)
		t.For -= Duration(earlier)
	})
}

// shrinkCluster removes Regions and nodes, and restores default settings.
func (s *shrinker) shrinkCluster() {
	for i := len(s.best.Trial.Regions) - 1; i >= 0 && len(s.best.Trial.Regions) > 1; i-- {
		s.try(1, func(t *Trial) { t.Regions = slices.Delete(slices.Clone(t.Regions), i, i+1) })
	}
	for shrunk := true; shrunk && s.best.Trial.Nodes > 2; {
		shrunk = s.try(1, func(t *Trial) { t.Nodes -= 2 })
	}
	shrink.List(s.best.Trial.changedSettings(), func(kept []setting) bool {
		return s.try(1, func(t *Trial) { t.keepSettings(kept) })
	})
}
