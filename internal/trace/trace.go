package trace

import (
	"context"
	"net/http"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	oteltrace "go.opentelemetry.io/otel/trace"
)

// Header is the HTTP and NATS header that carries the trace context between a cluster's processes.
const Header = "X-Meridian-Traceparent"

// maxParent is the maximum accepted length of a trace context, in bytes. A W3C traceparent value
// has 55.
const maxParent = 64

// parentField is the W3C Trace Context header name.
const parentField = "traceparent"

// Tracer starts traces at entry points. A nil *Tracer is valid and disables tracing.
type Tracer struct{ tracer oteltrace.Tracer }

// New returns a Tracer that creates its spans with provider p.
func New(p oteltrace.TracerProvider) *Tracer { return &Tracer{p.Tracer("meridian")} }

// Span is one timed operation in a trace. The zero value is a no-op.
type Span struct{ span oteltrace.Span }

// StartRequest starts a server span for an incoming HTTP request. It continues the trace in
// [Header] or, failing that, in the standard traceparent header. Without either it starts a new
// trace.
func (t *Tracer) StartRequest(ctx context.Context, name string, h http.Header) (context.Context, Span) {
	if t == nil {
		return ctx, Span{}
	}
	if parent := h.Get(Header); parent != "" {
		ctx = withRemoteParent(ctx, parent)
	} else {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.HeaderCarrier(h))
	}
	return t.start(ctx, name, oteltrace.SpanKindServer)
}

// Continue starts a child span of parent, a trace context returned by [Parent]. It returns a no-op
// span if parent is empty or invalid.
func (t *Tracer) Continue(ctx context.Context, name, parent string) (context.Context, Span) {
	if t == nil || parent == "" {
		return ctx, Span{}
	}
	ctx = withRemoteParent(ctx, parent)
	if !oteltrace.SpanContextFromContext(ctx).IsValid() {
		return ctx, Span{}
	}
	return t.start(ctx, name, oteltrace.SpanKindInternal)
}

func (t *Tracer) start(ctx context.Context, name string, kind oteltrace.SpanKind) (context.Context, Span) {
	ctx, span := t.tracer.Start(ctx, name, oteltrace.WithSpanKind(kind))
	return ctx, Span{span}
}

// Start starts a child of the span in ctx. It returns a no-op span if ctx is not being traced.
func Start(ctx context.Context, name string) (context.Context, Span) {
	parent := oteltrace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, Span{}
	}
	ctx, span := parent.TracerProvider().Tracer("meridian").Start(ctx, name)
	return ctx, Span{span}
}

// Parent returns the W3C traceparent value of the span in ctx, or "" if ctx is not being traced.
func Parent(ctx context.Context) string {
	c := oteltrace.SpanContextFromContext(ctx)
	if !c.IsValid() || !c.IsSampled() {
		return ""
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier[parentField]
}

// WithIncoming returns a context that carries a received message's traceparent value, for
// [Incoming]. It ignores an empty or oversized value.
func WithIncoming(ctx context.Context, parent string) context.Context {
	if parent == "" || len(parent) > maxParent {
		return ctx
	}
	return context.WithValue(ctx, incoming{}, parent)
}

// Incoming returns the traceparent value stored by [WithIncoming], or "" if there is none.
func Incoming(ctx context.Context) string {
	parent, _ := ctx.Value(incoming{}).(string)
	return parent
}

type incoming struct{}

// Inject adds the trace context of ctx to the headers of a request to another process in the
// cluster.
func Inject(ctx context.Context, h http.Header) {
	if parent := Parent(ctx); parent != "" {
		h.Set(Header, parent)
	}
}

// Detach returns a context that has the span of ctx but not its deadline, cancellation or other
// values.
func Detach(ctx context.Context) context.Context {
	span := oteltrace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return context.Background()
	}
	return oteltrace.ContextWithSpan(context.Background(), span)
}

// withRemoteParent returns ctx with the remote span that the traceparent value parent identifies.
func withRemoteParent(ctx context.Context, parent string) context.Context {
	if len(parent) > maxParent {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{parentField: parent})
}

// Recording reports whether the span records attributes and status.
func (s Span) Recording() bool { return s.span != nil && s.span.IsRecording() }

// SetString sets a string attribute on the span.
func (s Span) SetString(name, value string) {
	if s.Recording() {
		s.span.SetAttributes(attribute.String(name, value))
	}
}

// SetInt sets an integer attribute on the span.
func (s Span) SetInt(name string, value int64) {
	if s.Recording() {
		s.span.SetAttributes(attribute.Int64(name, value))
	}
}

// SetError marks the span as failed. The description is exported, so it must not contain secrets.
func (s Span) SetError(description string) {
	if s.Recording() {
		s.span.SetStatus(codes.Error, description)
	}
}

// End ends the span, and marks it as failed if err is not nil. The error text is not recorded,
// because it may contain client data.
func (s Span) End(err error) {
	if s.span == nil {
		return
	}
	if err != nil {
		s.SetError("failed")
	}
	s.span.End()
}
