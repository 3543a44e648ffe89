package chaos

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// To the checkers of a history, status 500 is an unknown outcome, which contradicts nothing. An operation that keeps
// failing in a healthy Region would pass them all. This file makes such a run undecided. That is no violation, because
// an overloaded machine can look the same.

const (
	// An operation fails repeatedly if it does so minServerErrors times within serverErrorWindow, and not all at once.
	minServerErrors   = 3
	serverErrorWindow = 10 * time.Second
	// maxWriteGap is the longest pause between the acknowledged writes of a Region that is working.
	maxWriteGap = time.Second
)

// repeatedServerErrors describes the first operation that repeatedly got status 500 from the gateway, in a Region that
// had no fault and kept acknowledging writes. It returns "" if there is none.
func repeatedServerErrors(attempts []Attempt, faults []Applied, h *history.History) string {
	acknowledged := map[string][]int64{} // the ends of writes, by Region
	for i := range h.Entries {
		if e := &h.Entries[i]; e.Outcome == history.OK && isWrite(e.Operation) {
			acknowledged[e.Region] = append(acknowledged[e.Region], e.End)
		}
	}
	for _, ends := range acknowledged {
		slices.Sort(ends)
	}

	type target struct{ region, operation string }
	recent := map[target][]Attempt{}
	for _, a := range attempts {
		// A single node can lag for long after its fault, but the gateway must find another.
		if a.Status != http.StatusInternalServerError || !a.throughGateway {
			continue
		}
		if slices.ContainsFunc(faults, a.mayFailBecauseOf) || !a.isAmong(acknowledged[a.region]) {
			continue
		}

		t := target{a.region, a.Operation}
		isOld := func(earlier Attempt) bool { return time.Duration(a.End-earlier.End) > serverErrorWindow }
		failed := append(slices.DeleteFunc(recent[t], isOld), a)
		recent[t] = failed
		if first := failed[0]; len(failed) >= minServerErrors && first.End < a.Start {
			const text = "%s got status 500 in %s %d times from %.3f s to %.3f s, while that Region's nodes had no " +
				"fault and other writes succeeded: Meridian has a bug, or this machine is overloaded"
			return fmt.Sprintf(text, a.Operation, a.region, len(failed), float64(first.Start)/1e9, float64(a.End)/1e9)
		}
	}
	return ""
}

// mayFailBecauseOf reports whether a fault can have kept the attempt's Region from serving it. A fault of another
// Region, or of the links to it, cannot.
func (a Attempt) mayFailBecauseOf(applied Applied) bool {
	f := applied.Fault
	concerns := slices.Contains(f.regions(), a.region) || f.failsRequestsIn(a.region) || f.Kind == Clock
	return concerns && a.End >= applied.Begin && a.Start <= applied.End+int64(recoveryGrace)
}

// isAmong reports whether the sorted times begin before the attempt and end after it, without a gap of over
// maxWriteGap. A Region that elects a leader, or whose machine stalls, leaves one.
func (a Attempt) isAmong(times []int64) bool {
	i, _ := slices.BinarySearch(times, a.Start)
	for ; 0 < i && i < len(times) && time.Duration(times[i]-times[i-1]) <= maxWriteGap; i++ {
		if times[i] > a.End {
			return true
		}
	}
	return false
}
