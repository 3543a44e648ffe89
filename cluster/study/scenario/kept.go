package scenario

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// Begin lets a backend that the user keeps note its keys and faults. It returns an error if the scenario
// would destroy one of those keys. A run calls it too, so other callers only learn of that error sooner.
func Begin(ctx context.Context, s *Scenario, b world.Backend) error {
	kept, ok := b.(world.UserCluster)
	if !ok {
		return nil
	}
	return kept.Begin(ctx, totalAdvance(s.steps))
}

// totalAdvance returns by how much the steps advance the clock, up to the clock's limit.
func totalAdvance(steps []step) time.Duration {
	const limit = 100 * 365 * 24 * time.Hour
	var total time.Duration
	for _, st := range steps {
		switch a := st.action.(type) {
		case *advanceAction:
			total += min(a.d, limit)
		case *repeatAction:
			total += time.Duration(min(float64(a.times)*float64(totalAdvance(a.steps)), float64(limit)))
		case *meanwhileAction:
			total += totalAdvance(a.steps)
		case *taskAction:
			total += totalAdvance(a.steps)
		}
		total = min(total, limit)
	}
	return total
}
