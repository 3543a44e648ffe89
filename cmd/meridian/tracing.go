package main

import (
	"context"
	"log/slog"

	"github.com/meridian-kms/meridian/cmd/meridian/otlp"
	"github.com/meridian-kms/meridian/replication/trace"
)

// tracer returns this process's OpenTelemetry tracer and a function that shuts it down. Invalid
// OTEL_* variables disable tracing with a warning instead of failing the process.
func (a *app) tracer(ctx context.Context, id otlp.Identity, log *slog.Logger) (*trace.Tracer, func()) {
	t, shutdown, err := otlp.FromEnvironment(ctx, a.env, id, log)
	if err != nil {
		log.Warn("tracing is disabled", "err", err)
	}
	return t, shutdown
}
