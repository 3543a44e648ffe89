package membership

import "context"

// A Trace is called with a node's name before Add, Remove or Replace changes anything. They call end when they return,
// even with an error. They hold the Region's lock during both calls.
type Trace func(name string) (end func())

type traceKey struct{}

// WithTrace returns a context whose changes of membership call trace, in the manner of net/http/httptrace.
func WithTrace(ctx context.Context, trace Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, trace)
}

func traceChange(ctx context.Context, name string) (end func()) {
	if trace, ok := ctx.Value(traceKey{}).(Trace); ok {
		return trace(name)
	}
	return func() {}
}
