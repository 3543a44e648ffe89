package trace_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/meridian-kms/meridian/internal/trace"
)

// newTestTracer returns a Tracer and the in-memory exporter that receives its spans.
func newTestTracer(t testing.TB) (*trace.Tracer, *tracetest.InMemoryExporter) {
	t.Helper()
	spans := tracetest.NewInMemoryExporter()
	p := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	t.Cleanup(func() { _ = p.Shutdown(context.Background()) })
	return trace.New(p), spans
}

// TestPropagationAcrossProcesses propagates a trace as the gateway, a node and the replication bus
// do, and checks each span's parent.
func TestPropagationAcrossProcesses(t *testing.T) {
	tracer, spans := newTestTracer(t)
	incoming := http.Header{"Traceparent": {"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}}
	ctx, gateway := tracer.StartRequest(t.Context(), "gateway", incoming)
	passed := http.Header{"Traceparent": {"signed by the client, and left alone"}}
	trace.Inject(ctx, passed)
	arrived, node := tracer.StartRequest(context.Background(), "node", passed)
	inner, decide := trace.Start(arrived, "decide")
	message := trace.Parent(inner)
	_, received := tracer.Continue(context.Background(), "heard", trace.Incoming(trace.WithIncoming(context.Background(), message)))
	for _, s := range []trace.Span{received, decide, node, gateway} {
		s.End(nil)
	}
	names := map[string]string{} // span names by span ID
	for _, s := range spans.GetSpans() {
		names[s.SpanContext.SpanID().String()] = s.Name
		if id := s.SpanContext.TraceID().String(); id != "0af7651916cd43dd8448eb211c80319c" {
			t.Errorf("%s is in trace %s, not in the client's", s.Name, id)
		}
	}
	for _, s := range spans.GetSpans() {
		want := map[string]string{"gateway": "", "node": "gateway", "decide": "node", "heard": "decide"}[s.Name]
		if got := names[s.Parent.SpanID().String()]; got != want {
			t.Errorf("%s has parent %q, want %q", s.Name, got, want)
		}
	}
	if passed.Get("Traceparent") != "signed by the client, and left alone" {
		t.Error("a header that the client may have signed was changed")
	}
}

// TestNilTracerDoesNotAllocate checks that an untraced request records nothing and allocates
// nothing.
func TestNilTracerDoesNotAllocate(t *testing.T) {
	var none *trace.Tracer
	h := http.Header{"Traceparent": {"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}}
	ctx := t.Context()
	allocated := testing.AllocsPerRun(100, func() {
		ctx, root := none.StartRequest(ctx, "gateway", h)
		ctx, span := trace.Start(ctx, "decide")
		span.SetString("meridian.operation", "Encrypt")
		trace.Inject(ctx, h)
		if trace.Parent(ctx) != "" || traceID(ctx) != "" || span.Recording() {
			t.Error("a trace without a tracer")
		}
		span.End(nil)
		root.End(nil)
	})
	if allocated != 0 {
		t.Errorf("%v allocations", allocated)
	}
	if _, s := none.Continue(ctx, "heard", h.Get("Traceparent")); s.Recording() {
		t.Error("the nil Tracer continues a trace")
	}
}

// TestDetach checks that Detach keeps the trace and drops cancellation.
func TestDetach(t *testing.T) {
	tracer, _ := newTestTracer(t)
	ended, cancel := context.WithCancel(t.Context())
	ctx, span := tracer.StartRequest(ended, "gateway", http.Header{})
	defer span.End(nil)
	cancel()
	if d := trace.Detach(ctx); d.Err() != nil || traceID(d) != traceID(ctx) || traceID(d) == "" {
		t.Errorf("detached: %v, trace %q of %q", d.Err(), traceID(d), traceID(ctx))
	}
	if d := trace.Detach(ended); d.Err() != nil || traceID(d) != "" {
		t.Errorf("a context without a trace: %v, %q", d.Err(), traceID(d))
	}
}

// FuzzParent checks that an arbitrary traceparent value either continues the trace that it names or
// is ignored.
func FuzzParent(f *testing.F) {
	f.Add("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	f.Add("00-00000000000000000000000000000000-0000000000000000-01")
	f.Add("ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	f.Add("aa-0aa0000000aa00aa0000aa000a00000a-a0aa0a0000000000-00") // valid, but not sampled
	f.Add("")
	f.Add(strings.Repeat("0", 1000))
	tracer, _ := newTestTracer(f)
	f.Fuzz(func(t *testing.T, parent string) {
		ctx, span := tracer.Continue(t.Context(), "heard", trace.Incoming(trace.WithIncoming(t.Context(), parent)))
		defer span.End(nil)
		if id := traceID(ctx); id != "" && !strings.Contains(strings.ToLower(parent), id) {
			t.Errorf("%q led to the trace %s", parent, id)
		}
		ctx, span = tracer.StartRequest(t.Context(), "gateway", http.Header{trace.Header: {parent}})
		defer span.End(nil)
		parsed := oteltrace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": parent}))
		if unsampled := parsed.IsValid() && !parsed.IsSampled(); traceID(ctx) == "" && !unsampled {
			t.Errorf("traceparent %q disabled tracing although it is not a valid unsampled context", parent)
		}
	})
}

// BenchmarkUntraced measures the tracing overhead for an untraced request.
func BenchmarkUntraced(b *testing.B) {
	var none *trace.Tracer
	ctx := b.Context()
	h := http.Header{}
	for b.Loop() {
		ctx, root := none.StartRequest(ctx, "node", h)
		_, span := trace.Start(ctx, "decide")
		span.SetString("meridian.operation", "Encrypt")
		span.End(nil)
		root.End(nil)
	}
}

// traceID returns the trace ID of ctx, or "" if ctx is not being traced.
func traceID(ctx context.Context) string {
	c := oteltrace.SpanContextFromContext(ctx)
	if !c.IsValid() || !c.IsSampled() {
		return ""
	}
	return c.TraceID().String()
}
