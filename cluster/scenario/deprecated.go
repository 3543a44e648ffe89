package scenario

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// Saying is the former name of [ResponseSummary].
//
// Deprecated: Use [ResponseSummary].
type Saying = ResponseSummary

// SayingOf is the former name of [Summarize].
//
// Deprecated: Use [Summarize].
func SayingOf(region string, operation string, a world.Response) *ResponseSummary {
	return Summarize(region, operation, a)
}

// Unable is the former name of [SkipReason].
//
// Deprecated: Use [SkipReason].
func Unable(s *Scenario, w world.World) string {
	return SkipReason(s, w)
}

// Follow is the former name of [RunInteractive].
//
// Deprecated: Use [RunInteractive].
func Follow(ctx context.Context, s *Scenario, w world.World, a Audience) Report {
	return RunInteractive(ctx, s, w, a)
}

// Page is the former name of [Scenario.DocURL].
//
// Deprecated: Use [Scenario.DocURL].
func (s *Scenario) Page() string {
	return s.DocURL()
}
