package rules

import (
	"slices"
	"sync"
)

// STS is the operation of every request for STS.
const STS = "STS"

// UnlistedFailures holds the latest failed requests that a [Log] omits: those for STS, and those without a known
// operation or Region. The audit log has only some of them, after a delay, and without an order across Regions.
// It is safe for concurrent use, and its zero value is empty.
type UnlistedFailures struct {
	mu     sync.Mutex
	latest []unlistedFailure
}

type unlistedFailure struct {
	call  Call
	after uint64 // Seq of the Log's latest entry at that time
}

// Append adds a request that ended after the entry of the [Log] whose Seq is after.
func (f *UnlistedFailures) Append(call Call, after uint64) {
	const limit = 100
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.latest) == limit {
		f.latest = slices.Delete(f.latest, 0, 1)
	}
	f.latest = append(f.latest, unlistedFailure{call, after})
}

// Clear removes all requests.
func (f *UnlistedFailures) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.latest = nil
}

// Merge returns the entries of a [Log] and the unlisted failures, whose Seq is 0, in order of completion.
func (f *UnlistedFailures) Merge(calls []Call) (merged []Call) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.latest {
		for len(calls) > 0 && calls[0].Seq <= d.after {
			merged = append(merged, calls[0])
			calls = calls[1:]
		}
		merged = append(merged, d.call)
	}
	return append(merged, calls...)
}
