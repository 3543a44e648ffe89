// Package disposable lets the command line tell package chaos that a run's cluster is temporary, and holds nobody's
// keys. Such a run advances the clock far enough to delete keys.
//
// That permission travels in a context, under a key that no other module can name. An exported option could be set for
// any cluster.
package disposable

import (
	"context"
	"time"
)

// LongerAdvances compares the generated clock advances of such a run with those of its printed schedule.
const LongerAdvances = "ten days longer than the schedule says, so that keys are deleted"

// A Run describes the only run that a disposable cluster serves.
type Run struct {
	Seed uint64
	For  time.Duration
}

type runKey struct{}

// NewContext returns the context in which to start a disposable cluster, and to perform its run.
func NewContext(ctx context.Context, run Run) context.Context {
	return context.WithValue(ctx, runKey{}, run)
}

// FromContext returns the run that was given to [NewContext]. ok is false if the cluster is not disposable.
func FromContext(ctx context.Context) (run Run, ok bool) {
	run, ok = ctx.Value(runKey{}).(Run)
	return run, ok
}
