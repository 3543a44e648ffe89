// Package shrink reduces a failing test case to the parts that it needs in order to fail.
package shrink

import "slices"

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
