package clients

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// shrinkTimeout limits the time spent minimizing a counterexample.
const shrinkTimeout = 10 * time.Second

// shrink minimizes a non-linearizable history. It makes only removals that cannot introduce a false
// violation: a suffix, a prefix that ends when no request is in flight, and requests that changed
// nothing. Writes in the middle are kept, because reads of their values would otherwise look
// invalid.
func shrink(steps []step, o Options) []step {
	steps = slices.Clone(steps)
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.entry.Start, b.entry.Start) })
	deadline := time.Now().Add(shrinkTimeout)
	bad := func(part []step) bool {
		return time.Now().Before(deadline) && search(part, o) == porcupine.Illegal
	}
	steps = trimSuffix(steps, bad)
	steps = trimPrefix(steps, bad)
	return dropReads(steps, bad)
}

// trimSuffix uses binary search to find the shortest prefix of the history that still fails the
// check.
func trimSuffix(steps []step, bad func([]step) bool) []step {
	lo, hi := 1, len(steps)
	for lo < hi {
		mid := (lo + hi) / 2
		if bad(prefix(steps, mid)) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	if cut := prefix(steps, hi); bad(cut) {
		return cut
	}
	return steps
}

// prefix returns the history as of the start of request n. Writes still in flight get an unknown
// outcome, and reads in flight are dropped.
func prefix(steps []step, n int) []step {
	if n >= len(steps) {
		return steps
	}
	now := steps[n].entry.Start
	var part []step
	for _, s := range steps[:n] {
		if s.entry.End > now {
			if !mayWrite(s) {
				continue
			}
			e := *s.entry
			e.Outcome, e.Code, e.Answer = history.Unknown, "", history.Response{}
			s.entry = &e
		}
		part = append(part, s)
	}
	return part
}

// trimPrefix drops the longest prefix that ends with no request in flight and leaves a history that
// still fails. Requests with an unknown outcome never complete, so they are kept.
func trimPrefix(steps []step, bad func([]step) bool) []step {
	best := steps
	var pending []step
	var end int64
	for i, s := range steps {
		if i > 0 && s.entry.Start > end {
			part := append(slices.Clone(pending), steps[i:]...)
			for j := range part {
				part[j].fresh = false
			}
			if len(part) < len(best) && bad(part) {
				best = part
			}
		}
		if s.entry.Outcome == history.Unknown {
			pending = append(pending, s)
			continue
		}
		end = max(end, s.entry.End)
	}
	return best
}

// dropReads removes requests that changed nothing, in chunks of decreasing size (delta debugging),
// as long as the history still fails.
func dropReads(steps []step, bad func([]step) bool) []step {
	for size := max(1, len(steps)/2); size > 0; size /= 2 {
		for i := 0; i < len(steps); {
			part := slices.Clone(steps[:i])
			for j, s := range steps[i:] {
				if j >= size || mayWrite(s) {
					part = append(part, s)
				}
			}
			if len(part) < len(steps) && bad(part) {
				steps = part
				continue
			}
			i += size
		}
	}
	return steps
}

// mayWrite reports whether a request may have modified its key, alias or grant.
func mayWrite(s step) bool {
	if s.entry.Outcome == history.Fault {
		return false
	}
	switch s.entry.Operation {
	case "DescribeKey", "ListAliases", "ListGrants", "Encrypt", "Decrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
		return false
	}
	return true
}
