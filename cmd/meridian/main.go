// Command meridian runs and operates Meridian, a multi-Region key service with the AWS KMS API.
// `meridian commands` lists all commands; package cluster/cli implements them.
package main

import (
	"context"
	"log/slog"
	"os"

	"github.com/meridian-kms/meridian/cluster/cli"
	"github.com/meridian-kms/meridian/cmd/meridian/otlp"
	"github.com/meridian-kms/meridian/internal/trace"
)

// version is set by the linker.
var version = ""

func main() {
	os.Exit(cli.Main(version, newTracer))
}

// newTracer returns an OpenTelemetry tracer and a function that shuts it down. Invalid OTEL_*
// variables disable tracing with a warning instead of failing the process.
func newTracer(ctx context.Context, instance, region, version string, log *slog.Logger) (*trace.Tracer, func()) {
	id := otlp.Identity{Instance: instance, Region: region, Version: version}
	tracer, shutdown, err := otlp.FromEnvironment(ctx, os.Getenv, id, log)
	if err != nil {
		log.Warn("tracing is disabled", "err", err)
	}
	return tracer, shutdown
}
