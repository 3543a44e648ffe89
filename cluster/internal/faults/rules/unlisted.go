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
func (s *UnlistedFailures) Append(call Call, after uint64) {
	const limit = 100
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.latest) == limit {
		s.latest = slices.Delete(s.latest, 0, 1)
	}
	s.latest = append(s.latest, unlistedFailure{call, after})
}

// Clear removes all requests.
func (s *UnlistedFailures) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = nil
}

// Merge returns the entries of a [Log] and the unlisted failures, whose Seq is 0, in order of completion.
func (s *UnlistedFailures) Merge(calls []Call) (merged []Call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.latest {
		for len(calls) > 0 && calls[0].Seq <= d.after {
			merged = append(merged, calls[0])
			calls = calls[1:]
		}
		merged = append(merged, d.call)
	}
	return append(merged, calls...)
}
