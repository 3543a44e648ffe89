package survival

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// A Coverage says how the program has fared with one kind of fault.
type Coverage struct {
	Name   string `json:"name"` // the kind or, for an outage, also its Region and form
	Result Result `json:"result"`
	Detail string `json:"detail,omitempty"` // the failover, or why the kind was not tested

	// The numbers of such faults.
	Planned int `json:"planned"`
	Ran     int `json:"ran"`
	Met     int `json:"met"`

	survivedLabel Result // replaces Survived in text, unless a load or a check has verified the program's work
}

// What the requests alone show of a kind of fault that the program has survived.
const (
	retried   Result = "retried" // a request followed each failed one, in any Region
	noFailure Result = "no-failure"
)

// label returns the name of the result in text.
func (c Coverage) label() Result { return cmp.Or(c.survivedLabel, c.Result) }

// A Result is the outcome for one kind of fault.
type Result string

// Results.
const (
	Survived  Result = "survived"   // every call that it hit was completed, by a retry or in another Region
	WaitedOut Result = "waited-out" // likewise, but only because an outage ended
	GaveUp    Result = "gave-up"    // some calls were not completed, but that has not failed the program
	Failed    Result = "failed"
	OnlyMet   Result = "met" // the run does not show whether the program survives it
	NotTested Result = "not-tested"
)

// coverage groups the planned faults by kind, in order of their first use, and adds the kinds that a generated
// schedule lacks.
func (r *Report) coverage(o *Options) []Coverage {
	list := []Coverage{}
	for _, f := range r.planned {
		name := kindName(f)
		n := slices.IndexFunc(list, func(c Coverage) bool { return c.Name == name })
		if n < 0 {
			n = len(list)
			list = append(list, r.coverageOf(f, o))
		}
		list[n].Planned++
	}
	if o.Schedule != nil || len(list) == 0 {
		return list
	}
	for _, kind := range o.kinds() {
		isOfKind := func(f chaos.Fault) bool {
			return kindName(f) == string(kind) || (kind == chaos.Outage && isOutage(f))
		}
		listed := slices.ContainsFunc(list, func(c Coverage) bool { return c.Name == string(kind) })
		if !listed && !slices.ContainsFunc(r.planned, isOfKind) {
			const why = "did not fit --for or the cluster"
			list = append(list, Coverage{Name: string(kind), Result: NotTested, Detail: why})
		}
	}
	if o.Kinds == nil && len(o.SurviveOutage) == 0 {
		list = append(list, Coverage{Name: string(chaos.Outage), Result: NotTested, Detail: "needs --survive-outage"})
	}
	return list
}

// coverageOf returns the result for the kind of the fault f.
func (r *Report) coverageOf(f chaos.Fault, o *Options) Coverage {
	c := Coverage{Name: kindName(f)}
	left := isOutage(f) && r.leftRegions[impaired(f)]
	var failed, workedElsewhere, failedRequest bool
	var givenUp int
	var moved *Impact // the slowest failover
	for n := range r.Faults {
		i := &r.Faults[n]
		if i.Kind != f.Kind || kindName(i.fault.Fault) != c.Name {
			continue
		}
		c.Ran++
		if !i.Met || (left && i.Operation == "") { // a probe of a Region that the program has left tests nothing
			continue
		}
		c.Met++
		failed = failed || i.Deciding || r.tooLong(i, o)
		workedElsewhere = workedElsewhere || (isOutage(f) && r.trace.workedElsewhere(i))
		failedRequest = failedRequest || i.lastFailure != nil
		givenUp += i.GivenUp
		if i.Failover.succeeded() && (moved == nil || i.Failover.Seconds > moved.Failover.Seconds) {
			moved = i
		}
	}
	explained := r.Verdict == Passed || r.onlyGaveUp(o) || r.failure.deciding != nil
	switch {
	case c.Met == 0 && left:
		c.Result, c.Detail = NotTested, "the program did not return to that Region"
	case c.Ran == 0:
		c.Result, c.Detail = NotTested, "the run ended first"
	case c.Met == 0:
		c.Result, c.Detail = NotTested, "affected no request"
	case !explained:
		c.Result = OnlyMet
	case failed:
		c.Result = Failed
	case givenUp > 0:
		c.Result, c.Detail = GaveUp, view.Count(givenUp, "call")
	case isOutage(f) && moved != nil:
		c.Result, c.Detail = Survived, moved.Operation+" "+moved.failoverText()
	case !isOutage(f) || workedElsewhere:
		c.Result = Survived
	default:
		c.Result = WaitedOut
	}

	if c.Result == Survived && !o.verifiesWork() {
		c.survivedLabel = noFailure
		if failedRequest {
			c.survivedLabel = retried
		}
	}
	return c
}

// onlyGaveUp reports whether the run is inconclusive because of the calls that the program may have given up.
func (r *Report) onlyGaveUp(o *Options) bool {
	return r.Problem != "" && r.Problem == r.abandonedWork(o)
}

// coverageFacts returns a fact for each result.
func (r *Report) coverageFacts() (facts report.Facts) {
	for _, result := range []Result{Survived, retried, noFailure, WaitedOut, GaveUp, OnlyMet, Failed, NotTested} {
		if lines := r.coverageLines(result); lines != nil {
			heading := strings.ToUpper(string(result[:1])) + strings.ReplaceAll(string(result[1:]), "-", " ")
			facts = append(facts, report.Fact{Name: heading, Value: strings.Join(lines, "\n")})
		}
	}
	return facts
}

// coverageLines lists the kinds of fault that have a result.
func (r *Report) coverageLines(result Result) (texts []string) {
	var lines []Coverage
	for _, c := range r.Coverage {
		if c.label() == result {
			c.Name = plainName(c.Name)
			lines = addToLines(lines, c)
		}
	}
	for _, line := range lines {
		texts = append(texts, strings.TrimSuffix(line.Name+": "+line.Detail, ": "))
	}
	return texts
}

// addToLines adds c to the line that has the same detail and, for an outage, the same Region. Each failover and
// each number of calls keeps a line of its own.
func addToLines(lines []Coverage, c Coverage) []Coverage {
	outage, form, isOutage := strings.Cut(c.Name, "(")
	for i, line := range lines {
		switch {
		case line.Detail != c.Detail || c.Result == GaveUp:
		case isOutage && c.Result != Survived && strings.HasPrefix(line.Name, outage):
			lines[i].Name = strings.TrimSuffix(line.Name, ")") + ", " + form
			return lines
		case !isOutage && !strings.Contains(line.Name, "("):
			lines[i].Name += ", " + c.Name
			return lines
		}
	}
	return append(lines, c)
}

// text describes the result in a few words.
func (c Coverage) text() string {
	return strings.TrimSuffix(strings.ReplaceAll(string(c.label()), "-", " ")+": "+c.Detail, ": ")
}
