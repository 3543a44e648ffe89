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

func (s *shrinker) run() {
	shrink.List(s.best.Trial.Faults, func(faults []string) bool {
		return s.try(interleavings, func(t *Trial) { t.Faults = faults })
	})
	schedule, _ := s.best.Trial.Schedule() // it has been played
	if end := Duration(endOf(schedule) + 2*time.Second); end < s.best.Trial.For {
		s.try(interleavings, func(t *Trial) { t.For = end })
	}
	for shrunk := true; shrunk && s.best.Trial.Clients > 1; {
		shrunk = s.try(1, func(t *Trial) { t.Clients /= 2 })
	}
	for shrunk := true; shrunk && len(s.best.Trial.Regions) > 1; {
		shrunk = s.try(1, func(t *Trial) { t.Regions = slices.Clone(t.Regions[:len(t.Regions)-1]) })
	}
	if s.best.Trial.Tuning != (Tuning{}) {
		s.try(1, func(t *Trial) { t.Tuning = Tuning{} })
	}
	shrink.List(s.best.Trial.Operations, func(operations []string) bool {
		return s.try(1, func(t *Trial) { t.Operations = operations })
	})
}
