// Package otlp exports traces over OTLP/HTTP (protobuf), configured by the standard OpenTelemetry
// environment variables:
//
//	OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT   either one enables tracing
//	OTEL_EXPORTER_OTLP_HEADERS, …_TIMEOUT, …_COMPRESSION, …_CERTIFICATE
//	OTEL_TRACES_SAMPLER, OTEL_TRACES_SAMPLER_ARG                      default: trace every request
//	OTEL_SERVICE_NAME, OTEL_RESOURCE_ATTRIBUTES, OTEL_BSP_…, OTEL_SDK_DISABLED, OTEL_TRACES_EXPORTER=none
//
// Without an endpoint, no tracer or goroutine is created. Spans are exported in the background from
// a bounded queue, so an unavailable collector drops spans but never fails a request.
//
// [FromEnvironment] sets OpenTelemetry's process-wide error handler, so only a main package should
// call it.
package otlp

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/meridian-kms/meridian/internal/trace"
)

// closeTimeout limits how long shutdown waits to flush queued spans.
const closeTimeout = 2 * time.Second

// Identity identifies the process that exports the spans.
type Identity struct {
	Instance string // a node's name, or "front" for the gateway
	Region   string // empty if the process belongs to no Region
	Version  string
}

// FromEnvironment returns a Tracer configured by the OTEL_* variables, and a function that flushes
// and stops it. The Tracer is nil if tracing is not enabled. shutdown is never nil.
func FromEnvironment(
	ctx context.Context, env func(string) string, id Identity, log *slog.Logger,
) (t *trace.Tracer, shutdown func(), err error) {
	shutdown = func() {}
	if !enabled(env) {
		return nil, shutdown, nil
	}
	variable := "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"
	if env(variable) == "" {
		variable = "OTEL_EXPORTER_OTLP_PROTOCOL"
	}
	if protocol := env(variable); protocol != "" && protocol != "http/protobuf" {
		return nil, shutdown, fmt.Errorf("%s=%s is not supported: use http/protobuf", variable, protocol)
	}
	exporter, err := otlptracehttp.New(ctx)
	if err != nil {
		return nil, shutdown, fmt.Errorf("set up trace exporter: %w", err)
	}
	res, err := newResource(ctx, id)
	if err != nil {
		return nil, shutdown, fmt.Errorf("set up trace exporter: %w", err)
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { log.Warn("failed to export traces", "err", err) }))
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res))
	return trace.New(provider), func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Info("failed to flush spans at shutdown", "err", err)
		}
	}, nil
}

// enabled reports whether the environment enables tracing.
func enabled(env func(string) string) bool {
	switch {
	case strings.EqualFold(env("OTEL_SDK_DISABLED"), "true"), env("OTEL_TRACES_EXPORTER") == "none":
		return false
	}
	return env("OTEL_EXPORTER_OTLP_ENDPOINT") != "" || env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != ""
}

// newResource returns the OpenTelemetry resource for this process. Attributes from the environment
// override the defaults.
func newResource(ctx context.Context, id Identity) (*resource.Resource, error) {
	own := []attribute.KeyValue{
		attribute.String("service.name", "meridian"), attribute.String("service.version", id.Version),
		attribute.String("service.instance.id", id.Instance),
	}
	if id.Region != "" {
		own = append(own, attribute.String("meridian.region", id.Region))
	}
	return resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(own...), resource.WithFromEnv())
}
