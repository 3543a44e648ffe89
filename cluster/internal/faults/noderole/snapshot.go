package noderole

import "context"

type snapshotKey struct{}

// WithSnapshot returns a context in which [Resolve] keeps to the first Facts that it gets for each Region. Otherwise an
// election between two calls could make one node both the leader and the follower. The calls must not be concurrent.
func WithSnapshot(ctx context.Context) context.Context {
	return context.WithValue(ctx, snapshotKey{}, map[string]Facts{})
}

// firstFacts returns the Region's facts in the context's snapshot. If there are none yet, it adds and returns current.
func firstFacts(ctx context.Context, region string, current Facts) Facts {
	snapshot, ok := ctx.Value(snapshotKey{}).(map[string]Facts)
	if !ok {
		return current
	}
	if _, ok := snapshot[region]; !ok {
		snapshot[region] = current
	}
	return snapshot[region]
}
