package recording

import "context"

// Hooks are called by a chaos run at the ends of its recording. A context carries them, because an option of package
// chaos would be public API.
type Hooks struct {
	BeforeCreate func() // the options are valid, and the file is about to be overwritten
	Complete     func() // the file is flushed, and the checkers have yet to take most of their memory
}

type hooksKey struct{}

// WithHooks returns a context that carries h, whose functions must not be nil.
func WithHooks(ctx context.Context, h Hooks) context.Context {
	return context.WithValue(ctx, hooksKey{}, h)
}

// HooksOf returns the hooks of ctx, or else ones that do nothing.
func HooksOf(ctx context.Context) Hooks {
	if h, ok := ctx.Value(hooksKey{}).(Hooks); ok {
		return h
	}
	return Hooks{BeforeCreate: func() {}, Complete: func() {}}
}
