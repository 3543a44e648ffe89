package survival

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// initialWait is how long other faults wait for the program to get past the initial faults. It exceeds an SDK's
// longest backoff before a first retry.
const initialWait = 3 * time.Second

// isInitial reports whether f is an initial fault. Those are in place before the command starts, so that they
// can hit the requests of its start-up. All other faults begin after the first request.
func isInitial(f chaos.Fault) bool {
	return f.At == 0 && f.Count > 0 && (f.Kind == chaos.Throttle || f.Kind == chaos.Error)
}

// armInitial adds a fault rule for each initial fault, and returns the rules' IDs in the schedule's order.
func (r *run) armInitial(ctx context.Context) (ids []string, err error) {
	faults := r.Schedule
	if faults == nil {
		// The program's Region is not known yet. Fair rules without a Region keep to that of their first hit.
		const anyRegion = ""
		faults = r.initialFaults(anyRegion)
	}
	for _, f := range faults {
		if !isInitial(f) {
			continue
		}
		rule, err := r.api.AddRule(ctx, initialRule(f, r.Seed))
		if err != nil {
			r.disarm(ctx, ids...)
			return nil, fmt.Errorf("inject the first %s: %w", f.Kind, err)
		}
		ids = append(ids, rule.ID)
	}
	return ids, nil
}

// initialRule returns the rule of an initial fault. It has the given seed, unless the fault has its own.
func initialRule(f chaos.Fault, seed uint64) rules.Rule {
	rule := faultspec.Fault{Spec: faultspec.Lookup(string(f.Kind)), Targets: f.Places, Values: f.Flags}.Rule()
	rule.Probability = rules.Probability(f.P)
	rule.Attempts = f.Attempts
	rule.Count = f.Count
	if f.Flags["seed"] == "" {
		rule.Seed = seed
	}
	return rule
}

// disarm removes the rules of initial faults. A rule may already be gone.
func (r *run) disarm(ctx context.Context, ids ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pollTimeout)
	defer cancel()
	for _, id := range ids {
		_, _ = r.api.RemoveRule(ctx, id)
	}
}

// awaitInitial returns when the initial fault f has lasted its time or, if it is survivable, when it has had its
// hits and the program has either completed those requests or had the time to.
func awaitInitial(ctx context.Context, f chaos.Fault, t *tracker) injection {
	for ctx.Err() == nil && time.Since(t.firstRequestAt) < f.For {
		if f.Attempts == rules.AttemptsFair {
			requests, now := t.since(0)
			hits := slices.DeleteFunc(requests, func(r request) bool { return r.effect != rules.Effect(f.Kind) })
			if len(hits) >= f.Count && (!t.failing() || now-hits[f.Count-1].end >= initialWait) {
				break
			}
		}
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
	now := time.Since(t.firstRequestAt)
	return injection{Fault: f, undoing: now, end: now, absorbed: !t.presenceIn(impaired(f)).away}
}
