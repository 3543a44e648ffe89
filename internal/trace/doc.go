// Package trace provides distributed tracing of a request through the gateway, the
// Region's leader, its log, and replication to other Regions. It is a thin wrapper that keeps
// OpenTelemetry out of other packages.
//
// An untraced request costs only a context lookup. Spans may hold operation names, Regions, nodes,
// key IDs, versions and request IDs. Callers must never record key material, plaintexts,
// ciphertexts, encryption contexts or policies.
//
// Only entry points need a [Tracer]. Code below them starts child spans from the context:
//
//	ctx, span := tracer.StartRequest(r.Context(), "front door", r.Header)
//	defer span.End(nil)
//	ctx, child := trace.Start(ctx, "decide")
//	child.SetString("meridian.operation", "CreateKey")
//	trace.Inject(ctx, request.Header)
//
// Between processes, the W3C trace context is sent in X-Meridian-Traceparent. The standard
// traceparent header is left unchanged, because the client's request signature may cover it.
// Package otlp exports the spans. This package starts no goroutines and is safe for concurrent use.
package trace
