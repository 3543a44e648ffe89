// Package shrink reduces a failing test case to the parts that it needs in order to fail.
package shrink

import (
	"fmt"
	"slices"
)

// Reruns tries each case at most once, because a run takes long. Cases with the same text are the same.
type Reruns[Case fmt.Stringer] struct {
	Run func(Case) (failed bool, err error)
	Err error // the error of Run that has ended the reruns

	failed map[string]bool
}

// Fails reports whether a case fails. After an error, no case does that was not tried before.
func (r *Reruns[Case]) Fails(c Case) bool {
	failed, tried := r.failed[c.String()]
	if tried || r.Err != nil {
		return failed
	}
	if r.failed == nil {
		r.failed = map[string]bool{}
	}
	failed, r.Err = r.Run(c)
	r.failed[c.String()] = failed
	return failed
}

// List returns a subsequence of items for which fails still returns true, and from which no single item
// can be removed. It assumes that fails(items) is true, and does not modify items. To stop early, let
// fails return false.
//
// This is delta debugging: it removes ever smaller runs of items, starting with all of them. It works
// from the end, because later items often come after the failure.
func List[T any](items []T, fails func([]T) bool) []T {
	for size := len(items); size > 0; {
		before := len(items)
		for end := len(items); end > 0; end -= size {
			shorter := slices.Delete(slices.Clone(items), max(end-size, 0), end)
			if fails(shorter) {
				items = shorter
			}
		}
		switch {
		case size > 1:
			size = min((size+1)/2, len(items))
		case len(items) == before: // otherwise a removal may have made another item unnecessary
			return items
		}
	}
	return items
}
