package cli

import (
	"context"
	"log/slog"

	"github.com/meridian-kms/meridian/internal/trace"
)

// tracer returns the tracer of a node or the gateway, and a function that shuts it down. The
// gateway has no Region.
func (a *app) tracer(ctx context.Context, instance, region string, log *slog.Logger) (*trace.Tracer, func()) {
	if a.newTracer == nil {
		return nil, func() {}
	}
	return a.newTracer(ctx, instance, region, buildVersion(), log)
}
