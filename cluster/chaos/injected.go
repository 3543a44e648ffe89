package chaos

import (
	"math"
	"slices"
)

// InjectedFaults returns the faults that the run began, with the clock advances that it really made.
func (r *Report) InjectedFaults() Schedule { return r.faultsBefore(math.MaxInt64) }

// FaultsBeforeViolation returns those of [Report.InjectedFaults] that began before the requests which show the first
// violation had ended, or all if no checker names requests.
func (r *Report) FaultsBeforeViolation() Schedule {
	first := int64(math.MaxInt64)
	for _, v := range r.Verdicts {
		if v.Violation == "" || len(v.Example) == 0 {
			continue
		}
		var end int64
		for _, e := range v.Example {
			end = max(end, e.End)
		}
		first = min(first, end)
	}
	return r.faultsBefore(first)
}

func (r *Report) faultsBefore(t int64) (s Schedule) {
	for _, a := range r.Faults {
		if a.Begin < t {
			s = append(s, a.Fault)
		}
	}
	slices.SortStableFunc(s, byStart)
	return s
}
