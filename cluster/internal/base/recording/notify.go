package recording

import "context"

type completionKey struct{}

// OnComplete returns a context with which a chaos run calls f as soon as its recording is complete and flushed, and
// before the checkers need most of their memory. An option of package chaos would be public API.
func OnComplete(ctx context.Context, f func()) context.Context {
	return context.WithValue(ctx, completionKey{}, f)
}

// NotifyComplete calls the function that was given to [OnComplete], if any.
func NotifyComplete(ctx context.Context) {
	if f, ok := ctx.Value(completionKey{}).(func()); ok {
		f()
	}
}
