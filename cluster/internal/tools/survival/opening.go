package survival

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
)

// openingWait is how long other faults wait for the program to get past the opening faults. It exceeds an SDK's
// longest backoff before a first retry.
const openingWait = 3 * time.Second

// isOpening reports whether f is an opening fault. Those are in place before the command starts, so that they
// can hit the requests of its start-up. All other faults begin after the first request.
func isOpening(f chaos.Fault) bool {
	return f.At == 0 && f.Count > 0 && (f.Kind == chaos.Throttle || f.Kind == chaos.Error)
}

// armOpening adds a fault rule for each opening fault, and returns the rules' IDs in the schedule's order.
func (r *run) armOpening(ctx context.Context) (ids []string, err error) {
	faults := r.Schedule
	if faults == nil {
		// The program's Region is not known yet. Fair rules without a Region keep to that of their first hit.
		const anyRegion = ""
		faults = r.opening(anyRegion)
	}
	for _, f := range faults {
		if !isOpening(f) {
			continue
		}
		rule, err := r.api.AddRule(ctx, rules.Rule{
			Effect:      rules.Effect(f.Kind),
			Region:      f.Places[0],
			Probability: rules.Probability(f.P),
			Seed:        r.Seed,
			Attempts:    f.Attempts,
			Count:       f.Count,
		})
		if err != nil {
			r.disarm(ctx, ids...)
			return nil, fmt.Errorf("inject the first %s: %w", f.Kind, err)
		}
		ids = append(ids, rule.ID)
	}
	return ids, nil
}

// disarm removes the rules of opening faults. A rule may already be gone.
func (r *run) disarm(ctx context.Context, ids ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pollTimeout)
	defer cancel()
	for _, id := range ids {
		_, _ = r.api.RemoveRule(ctx, id)
	}
}

// awaitOpening returns when the opening fault f has lasted its time or, if it is a fair one, as soon as the
// program is past it.
func awaitOpening(ctx context.Context, f chaos.Fault, t *tracker) injection {
	result := injection{Fault: f}
	for ctx.Err() == nil && time.Since(t.zero) < f.For {
		if f.Attempts == rules.AttemptsFair {
			requests, now := t.since(0)
			var past bool
			past, result.absorbed = pastOpening(f, requests, now)
			if past {
				break
			}
		}
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
	result.undoing = time.Since(t.zero)
	result.end = result.undoing
	return result
}

// pastOpening reports whether the fault has had its hits, and the program has either completed the last such
// request or had the time to. absorbed means that it did so in the same Region. requests are in order of completion.
func pastOpening(f chaos.Fault, requests []request, now time.Duration) (past, absorbed bool) {
	hits := 0
	for i, hit := range requests {
		if hit.effect != rules.Effect(f.Kind) {
			continue
		}
		hits++
		if hits < f.Count {
			continue
		}
		later := requests[i+1:]
		completes := func(r request) bool { return r.err == "" && r.operation == hit.operation }
		completion := slices.IndexFunc(later, completes)
		if completion < 0 {
			return now-hit.end >= openingWait, false
		}
		return true, later[completion].region == hit.region
	}
	return false, false
}
