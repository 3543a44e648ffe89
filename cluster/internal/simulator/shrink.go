package simulator

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/shrink"
)

// interleavings is the number of goroutine orders that a smaller schedule gets to show the failure in.
// Removing a fault shifts everything after it, which can hide a race that the fault had no part in.
const interleavings = 2

// Shrink returns the result of a smaller trial in which the same checker finds a violation. It calls
// progress for each improvement. If ctx ends, it returns the smallest so far.
func (r Runner) Shrink(ctx context.Context, failure *Result, progress func(Trial)) *Result {
	s := shrinker{best: failure, progress: progress}
	s.play = func(t Trial) (*Result, error) { return r.Run(ctx, Job{Trial: t}) }
	s.run()
	return s.best
}

type shrinker struct {
	best     *Result
	play     func(Trial) (*Result, error)
	progress func(Trial)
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
		if result.Violation().Judge == s.best.Violation().Judge {
			s.best = result
			s.progress(t)
			return true
		}
		t.Interleaving++
	}
	return false
}

// run first applies the reductions that make the later runs cheapest.
func (s *shrinker) run() {
	s.shrinkFaults()
	s.shrinkTime()
	s.shrinkCluster()
	for shrunk := true; shrunk && s.best.Trial.Clients > 1; {
		shrunk = s.try(1, func(t *Trial) { t.Clients /= 2 })
	}
	shrink.List(s.best.Trial.Operations, func(operations []string) bool {
		return s.try(1, func(t *Trial) { t.Operations = operations })
	})
	s.best.Trial.Aim = "" // its faults may be gone
}

func (s *shrinker) shrinkFaults() {
	shrink.List(s.best.Trial.Faults, func(faults []string) bool {
		return s.try(interleavings, func(t *Trial) { t.Faults = faults })
	})
}

// shrinkTime removes the load after the last fault, and then the load before the first.
func (s *shrinker) shrinkTime() {
	const margin = time.Second
	schedule, _ := s.best.Trial.Schedule() // it has been played
	if end := Duration(endOf(schedule) + 2*margin); end < s.best.Trial.For {
		s.try(interleavings, func(t *Trial) { t.For = end })
	}
	if len(schedule) == 0 || schedule[0].At <= margin {
		return
	}
	earlier := schedule[0].At - margin
	for i := range schedule {
		schedule[i].At -= earlier
	}
	s.try(interleavings, func(t *Trial) {
		t.Faults = lines(schedule)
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
	if s.best.Trial.Lag != nil {
		s.try(1, func(t *Trial) { t.Lag = nil })
	}
	if s.best.Trial.Tuning != (Tuning{}) {
		s.try(1, func(t *Trial) { t.Tuning = Tuning{} })
	}
}
