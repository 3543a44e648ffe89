// Package panics formats recovered panics for logging. Request handlers recover from panics so that
// one bad request cannot crash a process that serves other clients.
package panics

import (
	"fmt"
	"log/slog"
	"regexp"
	"runtime/debug"
)

// arguments matches a call's arguments in a stack trace. They include the first bytes of a key passed by value.
var arguments = regexp.MustCompile(`(?m)\([^()\n]+\)$`)

// Details returns a log attribute with the panic value and the goroutine's stack trace. Call it
// from the deferred function that recovered p.
func Details(p any) slog.Attr {
	stack := arguments.ReplaceAllString(string(debug.Stack()), "(...)")
	return slog.Group("", "panic", Text(p), "stack", stack)
}

// Text returns the message of a panic value that is an error or a string. For any other value it
// returns only the type, because the value might be a request that contains secrets.
func Text(p any) string {
	switch p := p.(type) {
	case error:
		return p.Error()
	case string:
		return p
	}
	return fmt.Sprintf("a %T", p)
}
