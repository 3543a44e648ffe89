// Package errkind classifies errors that are neither the caller's mistake nor a malfunction, so that the
// control API can choose their HTTP status. Unlike wrapping a sentinel with %w, it leaves the message
// as it is.
package errkind

import "fmt"

// Kind is a class of errors. Test for one with errors.Is.
type Kind string

// Kinds of errors.
const (
	NotFound Kind = "not found" // the request names something that does not exist
	Conflict Kind = "conflict"  // the cluster's state does not allow the request, as when a node is stopped
)

func (k Kind) Error() string { return string(k) }

// Errorf is like [fmt.Errorf], but the result also matches k.
func (k Kind) Errorf(format string, args ...any) error {
	return classified{fmt.Errorf(format, args...), k}
}

type classified struct {
	error
	kind Kind
}

func (c classified) Unwrap() []error { return []error{c.error, c.kind} }
