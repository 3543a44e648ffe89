package trace

import (
	"context"
	"net/http"
)

// Arrive is the former name of [Tracer.StartRequest].
//
// Deprecated: Use [Tracer.StartRequest].
func (t *Tracer) Arrive(ctx context.Context, name string, h http.Header) (context.Context, Span) {
	return t.StartRequest(ctx, name, h)
}

// Arrived is the former name of [WithIncoming].
//
// Deprecated: Use [WithIncoming].
func Arrived(ctx context.Context, parent string) context.Context {
	return WithIncoming(ctx, parent)
}

// Depart is the former name of [Inject].
//
// Deprecated: Use [Inject].
func Depart(ctx context.Context, h http.Header) {
	Inject(ctx, h)
}

// Text is the former name of [Span.SetString].
//
// Deprecated: Use [Span.SetString].
func (s Span) Text(name string, value string) {
	s.SetString(name, value)
}

// Number is the former name of [Span.SetInt].
//
// Deprecated: Use [Span.SetInt].
func (s Span) Number(name string, value int64) {
	s.SetInt(name, value)
}

// Failed is the former name of [Span.SetError].
//
// Deprecated: Use [Span.SetError].
func (s Span) Failed(description string) {
	s.SetError(description)
}
