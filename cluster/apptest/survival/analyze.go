package survival

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// An Impact is what one fault did to the program's requests. Times are in seconds since the program's first
// request, and each attempt counts as a request. A failed request belongs to one fault at most.
type Impact struct {
	Fault    string     `json:"fault"` // as in a schedule, without the start time
	Kind     chaos.Kind `json:"kind"`
	Begin    float64    `json:"beginSeconds"`
	End      float64    `json:"endSeconds"`
	Error    string     `json:"error,omitempty"`    // why the fault could not be injected or undone
	Deciding bool       `json:"deciding,omitempty"` // the fault has failed the program

	Requests int  `json:"requests"`                 // to the fault's Regions while it lasted
	Met      bool `json:"met"`                      // the fault has affected a request
	Masked   bool `json:"overlapsOutage,omitempty"` // it overlaps an outage, which may get its failures

	Failures []Failure `json:"failures"`     // including failovers that were rejected; most frequent first
	GivenUp  int       `json:"givenUpCalls"` // the calls that neither a retry nor a failover has completed
	// Operation is the one with the longest outage, or the one that has failed the program. Failover describes it.
	Operation string    `json:"operation,omitempty"`
	Failover  *Failover `json:"failover,omitempty"`
	Gap       float64   `json:"outageSeconds"`           // longest time in which an operation was tried in vain
	Waited    float64   `json:"waitedSeconds,omitempty"` // longest time for which a silence has held one request

	fault      *injection
	title      string // the user's own line, or plain words for a generated fault
	operations map[string]*reaction
	reaction   // firstFailure is that of Operation, and the other fields cover all operations
}

// A Failure counts the requests that failed alike.
type Failure struct {
	Operation string `json:"operation"`
	Region    string `json:"region"`
	Error     string `json:"error"` // an error code, or "no response"
	Count     int    `json:"count"`
}

// A Failover is the program's attempt at the same operation in another Region, after a failed request.
type Failover struct {
	Region    string  `json:"region"`
	Succeeded bool    `json:"succeeded"` // otherwise every such request failed
	Seconds   float64 `json:"seconds"`   // from the first failed request to the response
}

// stayed reports whether an outage has failed requests that no other Region then served.
func (i *Impact) stayed() bool {
	return isOutage(i.fault.Fault) && i.firstFailure != nil && !i.Failover.succeeded()
}

func (f *Failover) succeeded() bool { return f != nil && f.Succeeded }

// A span is a period relative to the program's first request.
type span struct{ from, to time.Duration }

func (s span) length() time.Duration { return s.to - s.from }

// intersect returns the time that two spans share. Its length is negative if they are apart.
func (s span) intersect(other span) span { return span{max(s.from, other.from), min(s.to, other.to)} }

func (s span) overlap(other span) time.Duration { return s.intersect(other).length() }

func (in *injection) span() span { return span{in.begin, in.end} }

func seconds(d time.Duration) float64 { return d.Round(time.Millisecond).Seconds() }

// A trace is the program's requests in one run.
type trace struct {
	requests []request     // in order of arrival
	slowest  time.Duration // the longest latency
}

// newTrace sorts requests in place.
func newTrace(requests []request) *trace {
	slices.SortStableFunc(requests, func(a, b request) int { return cmp.Compare(a.start, b.start) })
	t := &trace{requests: requests}
	for _, r := range requests {
		t.slowest = max(t.slowest, r.end-r.start)
	}
	return t
}

// during returns the requests that overlap a period.
func (t *trace) during(s span) (requests []*request) {
	first := sort.Search(len(t.requests), func(i int) bool { return t.requests[i].start >= s.from-t.slowest })
	for i := first; i < len(t.requests) && t.requests[i].start <= s.to; i++ {
		if t.requests[i].end >= s.from {
			requests = append(requests, &t.requests[i])
		}
	}
	return requests
}

// workedElsewhere reports whether another Region has done the work that an outage has met. That no request failed is
// not enough, because paused or restarting nodes may only delay them.
func (t *trace) workedElsewhere(i *Impact) (worked bool) {
	if i.firstFailure != nil {
		return i.Failover.succeeded()
	}
	// The program has either waited, or left the Region before its work could fail, as after a health probe.
	for _, r := range t.during(span{i.fault.begin, i.fault.undoing}) {
		inLostRegion := r.region == impaired(i.fault.Fault)
		isWork := r.operation == i.Operation || (i.Operation == "" && !inLostRegion)
		if isWork && (inLostRegion || r.err == "") {
			worked = !inLostRegion
		}
	}
	return worked
}

// impacts attributes the requests of a program that ran until end to the faults, and summarizes each fault.
func (t *trace) impacts(faults []injection, end time.Duration) []Impact {
	impacts := make([]Impact, len(faults))
	impactOf := map[*injection]*Impact{}
	var outages []*injection
	for i := range faults {
		if isOutage(faults[i].Fault) {
			outages = append(outages, &faults[i])
		}
	}
	for i := range faults {
		f := &faults[i]
		period := periodOf(faults[i:], end)
		overlaps := func(in *injection) bool { return in.span().overlap(period) >= 0 }
		overlapsOutage := slices.ContainsFunc(outages, overlaps)
		impacts[i] = Impact{
			Fault:    f.String(),
			Kind:     f.Kind,
			Begin:    seconds(f.begin),
			End:      seconds(f.end),
			Error:    f.err,
			Requests: t.attribute(f, period),
			Masked:   overlapsOutage && !isOutage(f.Fault),
			Failures: []Failure{},
			fault:    f,
		}
		impacts[i].Met = impacts[i].Requests > 0 && !isRule(f.Fault) // a rule must have hit a request
		impactOf[f] = &impacts[i]
	}
	operations := t.byOperation(outages)
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		for f, r := range operations[name].reactions() {
			impactOf[f].add(name, r)
		}
	}
	t.countHits(impactOf)
	return impacts
}

// periodOf returns the time in which faults[0] is in effect. A change of keys lasts until the next one.
func periodOf(faults []injection, end time.Duration) span {
	f, rest := faults[0], faults[1:]
	if !changesKeys(f.Fault) {
		return f.span()
	}
	if next := slices.IndexFunc(rest, func(in injection) bool { return in.Kind == f.Kind }); next >= 0 {
		return span{f.begin, rest[next].begin}
	}
	return span{f.begin, max(f.end, end)}
}

// evidence ranks the reasons to attribute a request to a fault that overlaps it.
type evidence uint8

const (
	unrelated    evidence = iota
	sameTime              // the fault affects replication or keys
	slowedRegion          // it delays the request, or affects nodes of its Region
	stoppedNodes          // it has stopped the Region
	hitByRule             // the request log says so
)

// attribute makes in the cause of each request in the period that no other fault explains better. It returns the
// number of requests to the fault's Regions.
func (t *trace) attribute(in *injection, period span) (requests int) {
	reached, evidenceFor := reaches(in.Fault), evidenceRanker(in.Fault)
	for _, r := range t.during(period) {
		if !reached(r.region) {
			continue
		}
		requests++
		e := evidenceFor(r.outcome)
		// Faults come in order of their beginning, so of equal ones the latest at the request's arrival wins.
		if e > r.evidence || (e == r.evidence && e != unrelated && in.begin <= r.start) {
			r.cause, r.evidence = in, e
		}
	}
	return requests
}

// evidenceRanker returns a function that ranks the evidence that f has caused the outcome of a request that it reaches.
func evidenceRanker(f chaos.Fault) func(*outcome) evidence {
	rule, outage, impairs := isRule(f), isOutage(f), impaired(f) != ""
	return func(o *outcome) evidence {
		ownHit := o.effect == rules.Effect(f.Kind)
		changedByRule := o.effect != "" && o.effect != rules.Latency
		switch {
		case changedByRule && ownHit:
			return hitByRule
		case changedByRule, rule && !ownHit:
			return unrelated
		case !impairs:
			return sameTime
		case o.rejected(): // the Region has worked
			return unrelated
		case outage:
			return stoppedNodes
		}
		return slowedRegion
	}
}

// byOperation groups the requests by operation, and leaves out the health probes of a Region that is down.
//
// A probe looks like any request, so it is recognized by its operation: during the outage, the program completes
// a more substantial one in another Region.
func (t *trace) byOperation(outages []*injection) map[string]operation {
	workElsewhere := map[*injection]int{}
	for _, f := range outages {
		down := impaired(f.Fault)
		for _, r := range t.during(f.span()) {
			if r.err == "" && r.region != down {
				workElsewhere[f] = max(workElsewhere[f], workRank(r.operation))
			}
		}
	}
	operations := map[string]operation{}
	for i := range t.requests {
		r := &t.requests[i]
		work := workElsewhere[r.cause]
		if isProbe := workRank(r.operation) < work; !isProbe {
			operations[r.operation] = append(operations[r.operation], r)
		}
	}
	return operations
}

// workRank ranks an operation: 0 for STS, whose failover shows only in the KMS requests that follow, 1 if it only
// reads metadata, 2 if it uses no key, and otherwise 3.
func workRank(operation string) int {
	switch operation {
	case rules.STS:
		return 0
	case "GenerateRandom":
		return 2
	}
	op, known := kmsapi.Lookup(operation)
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(operation, prefix) }
	readsMetadata := slices.ContainsFunc([]string{"Describe", "List", "GetKey"}, hasPrefix)
	if known && op.ReadOnly() && readsMetadata {
		return 1
	}
	return 3
}

// add merges the reaction of one operation into the fault's impact.
func (i *Impact) add(operation string, r *reaction) {
	if i.operations == nil {
		i.operations = map[string]*reaction{}
	}
	i.operations[operation] = r
	if i.Operation == "" || r.gap.length() > i.gap.length() {
		i.focus(operation)
		i.gap, i.Gap = r.gap, seconds(r.gap.length())
	}
	if r.longestHeld != nil && seconds(r.longestHeld.end-r.longestHeld.start) >= i.Waited {
		i.longestHeld = r.longestHeld
		i.Waited = seconds(r.longestHeld.end - r.longestHeld.start)
	}
	i.lastFailure = latest(i.lastFailure, r.lastFailure)
	i.lastGivenUp = latest(i.lastGivenUp, r.lastGivenUp)
	i.GivenUp += r.givenUp
	i.retried += r.retried
}

// focus makes an operation the one that the impact describes.
func (i *Impact) focus(operation string) {
	r := i.operations[operation]
	i.Operation, i.Failover = operation, r.failover
	i.firstFailure = r.firstFailure
}

// latest returns the request that has ended last. Either may be nil.
func latest(a, b *request) *request {
	if a == nil || (b != nil && b.end >= a.end) {
		return b
	}
	return a
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// countHits sets the Failures of each impact, and Met if a rule has hit a request.
func (t *trace) countHits(impactOf map[*injection]*Impact) {
	for _, r := range t.requests {
		if r.cause == nil {
			continue
		}
		i := impactOf[r.cause]
		i.Met = true
		if r.err == "" {
			continue
		}
		n := slices.IndexFunc(i.Failures, func(f Failure) bool {
			return f.Operation == r.operation && f.Region == r.region && f.Error == r.err
		})
		if n < 0 {
			n = len(i.Failures)
			i.Failures = append(i.Failures, Failure{Operation: r.operation, Region: r.region, Error: r.err})
		}
		i.Failures[n].Count++
	}
	for _, i := range impactOf {
		slices.SortStableFunc(i.Failures, func(a, b Failure) int { return b.Count - a.Count })
		// A delay hits every request that passes, even if another fault explains the outcome better.
		i.Met = i.Met || (i.Kind == chaos.Latency && i.Requests > 0)
	}
}
