package survival

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// An Impact is what the program's requests showed during one fault. Times are in seconds since the
// program's first request, and each attempt counts as a request.
type Impact struct {
	Fault string     `json:"fault"` // as in a schedule, without the start time
	Kind  chaos.Kind `json:"kind"`
	Begin float64    `json:"beginSeconds"`
	End   float64    `json:"endSeconds"`
	Error string     `json:"error,omitempty"` // why the fault could not be injected or undone

	Requests int `json:"requests"` // to the fault's Regions
	// Masked is set if the fault overlaps an outage. The fields below then leave that period to the outage.
	Masked bool `json:"overlapsOutage,omitempty"`

	Failures []Failure `json:"failures"` // in any Region, most frequent first
	Failover *Failover `json:"failover,omitempty"`
	Gap      float64   `json:"outageSeconds"` // longest time without a successful request

	fault chaos.Fault
}

// A Failure counts the requests that failed alike.
type Failure struct {
	Operation string `json:"operation"`
	Region    string `json:"region"`
	Error     string `json:"error"` // an error code, or "no response"
	Count     int    `json:"count"`
}

// A Failover is the program's move to another Region after a failed request.
type Failover struct {
	Region    string  `json:"region"`
	Succeeded bool    `json:"succeeded"` // otherwise every request to another Region failed
	Seconds   float64 `json:"seconds"`   // from the first failed request to the response
}

func (i *Impact) failed() (n int) {
	for _, f := range i.Failures {
		n += f.Count
	}
	return n
}

// A span is a period relative to the program's first request.
type span struct{ from, to time.Duration }

func (s span) overlaps(from, to time.Duration) bool { return s.from <= to && from <= s.to }

func seconds(d time.Duration) float64 { return d.Round(time.Millisecond).Seconds() }

// A trace is the program's requests in one run.
type trace struct {
	requests []request     // in order of arrival
	slowest  time.Duration // the longest latency
	gaps     []span        // in order
}

// newTrace analyzes the requests, in order of arrival, of a program that ran until end.
func newTrace(requests []request, end time.Duration) *trace {
	t := &trace{requests: requests}
	var successes []time.Duration
	for _, r := range requests {
		t.slowest = max(t.slowest, r.end-r.start)
		if r.err == "" {
			successes = append(successes, r.end)
		}
	}
	slices.Sort(successes)
	t.gaps = findGaps(requests, successes, end)
	return t
}

// findGaps returns the outages that the tested program saw (gaps). A gap begins when a request is in
// flight, and ends at the next successful response to any request, or at end. A program that is idle
// therefore has no gap. requests are in order of arrival, and successes holds the sorted times of the
// successful responses.
//
// Those times divide the run into periods: period i ends at successes[i], and the last one at end. Each
// period has at most one gap, which the first request that overlaps it opens. For example, with successes
// at 2 s and 9 s, a request that is sent at 4 s and fails opens a gap from 4 s to 9 s.
func findGaps(requests []request, successes []time.Duration, end time.Duration) (gaps []span) {
	for _, r := range requests {
		period := periodAt(successes, r.start)
		if len(gaps) > 0 { // skip the periods that have their gap from an earlier request
			coveredUntil := gaps[len(gaps)-1].to
			firstUncovered := periodAt(successes, coveredUntil+time.Nanosecond)
			lastPeriod := len(successes)
			if firstUncovered == lastPeriod && coveredUntil >= end { // even the last period has its gap
				break
			}
			period = max(period, firstUncovered)
		}
		gaps = appendGaps(gaps, r, period, successes, end)
	}
	return gaps
}

// periodAt returns the period that includes the time t, where period i ends at successes[i].
func periodAt(successes []time.Duration, t time.Duration) int {
	period, _ := slices.BinarySearch(successes, t)
	return period
}

// appendGaps appends a gap for each period, from first on, in which request r is in flight. A slow request
// overlaps several. Period i lasts from successes[i-1] to successes[i], and the last one until end. The gap is
// the part of the period from r's start on.
func appendGaps(gaps []span, r request, first int, successes []time.Duration, end time.Duration) []span {
	for period := first; period <= len(successes); period++ {
		gap := span{from: r.start, to: end}
		if period > 0 {
			gap.from = max(r.start, successes[period-1])
		}
		if period < len(successes) {
			gap.to = successes[period]
		}
		endedBeforePeriod := gap.from > r.start && gap.from >= r.end
		if endedBeforePeriod {
			break
		}
		gaps = append(gaps, gap)
	}
	return gaps
}

// during returns the requests that overlap a period.
func (t *trace) during(s span) []request {
	first := sort.Search(len(t.requests), func(i int) bool { return t.requests[i].start >= s.from-t.slowest })
	last := sort.Search(len(t.requests), func(i int) bool { return t.requests[i].start > s.to })
	return slices.DeleteFunc(slices.Clone(t.requests[first:last]), func(r request) bool { return r.end < s.from })
}

func overlapsAny(spans []span, from, to time.Duration) bool {
	return slices.ContainsFunc(spans, func(s span) bool { return s.overlaps(from, to) })
}

// longestGap returns the longest gap that overlaps s, but none of the spans in except.
func (t *trace) longestGap(s span, except []span) (longest time.Duration) {
	first := sort.Search(len(t.gaps), func(i int) bool { return t.gaps[i].to >= s.from })
	for _, gap := range t.gaps[first:] {
		if !gap.overlaps(s.from, s.to) {
			break
		}
		if !overlapsAny(except, gap.from, gap.to) {
			longest = max(longest, gap.to-gap.from)
		}
	}
	return longest
}

// impacts summarizes, for each fault, how the requests of a program that ran until end fared while the
// fault was in effect. Failures during a Region's outage are attributed to that outage, so its period is
// masked out of the other kinds of fault that overlap it.
func (t *trace) impacts(faults []injection, end time.Duration) []Impact {
	var outages []span
	for _, f := range faults {
		if isOutage(f.Fault) {
			outages = append(outages, span{f.begin, f.end})
		}
	}
	impacts := []Impact{}
	for i, f := range faults {
		period := span{f.begin, f.end}
		if f.Kind == chaos.Rotate || f.Kind == chaos.MovePrimary { // the change lasts until the next one
			period.to = max(f.end, end)
			later := faults[i+1:]
			if next := slices.IndexFunc(later, func(x injection) bool { return x.Kind == f.Kind }); next >= 0 {
				period.to = later[next].begin
			}
		}
		var masked []span
		for _, outage := range outages {
			if !isOutage(f.Fault) && outage.overlaps(period.from, period.to) {
				masked = append(masked, outage)
			}
		}
		impacts = append(impacts, t.impact(f, period, masked))
	}
	return impacts
}

func (t *trace) impact(f injection, period span, masked []span) Impact {
	requests, regions := t.during(period), regionsOf(f.Fault)
	isMasked := func(r request) bool { return overlapsAny(masked, r.start, r.end) }
	own := slices.DeleteFunc(slices.Clone(requests), isMasked)
	impact := Impact{
		Fault:    f.String(),
		Kind:     f.Kind,
		Begin:    seconds(f.begin),
		End:      seconds(f.end),
		Error:    f.err,
		Failures: countFailures(own),
		Masked:   masked != nil,
		Failover: failover(own, requests, impaired(f.Fault)),
		Gap:      seconds(t.longestGap(period, masked)),
		fault:    f.Fault,
	}
	for _, r := range requests {
		if regions == nil || f.Kind == chaos.MovePrimary || slices.Contains(regions, r.region) {
			impact.Requests++
		}
	}
	return impact
}

func countFailures(requests []request) []Failure {
	counts := map[Failure]int{}
	for _, r := range requests {
		if r.err != "" {
			counts[Failure{Operation: r.operation, Region: r.region, Error: r.err}]++
		}
	}
	failures := []Failure{}
	for f, n := range counts {
		f.Count = n
		failures = append(failures, f)
	}
	slices.SortFunc(failures, func(a, b Failure) int {
		return cmp.Or(
			b.Count-a.Count,
			cmp.Compare(a.Region, b.Region),
			cmp.Compare(a.Operation, b.Operation),
			cmp.Compare(a.Error, b.Error),
		)
	})
	return failures
}

// failover returns the first success in another Region after the first failure in the impaired one,
// or else the first attempt there. It returns nil if there is neither. The failure must be in own.
func failover(own, requests []request, impaired string) (found *Failover) {
	first := slices.IndexFunc(own, func(r request) bool { return r.region == impaired && r.err != "" })
	if first < 0 {
		return nil
	}
	for _, r := range requests {
		if r.region == impaired || r.start < own[first].start {
			continue
		}
		attempt := &Failover{Region: r.region, Succeeded: r.err == "", Seconds: seconds(r.end - own[first].start)}
		if attempt.Succeeded {
			return attempt
		}
		found = cmp.Or(found, attempt)
	}
	return found
}
