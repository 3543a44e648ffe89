package survival

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/base/report"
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
}

// A Result is the outcome for one kind of fault.
type Result string

// Results.
const (
	Survived  Result = "survived"
	WaitedOut Result = "waited-out" // an outage ended before the program had moved to another Region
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
		n := slices.IndexFunc(list, named(name))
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
		if !slices.ContainsFunc(r.planned, isOfKind) && !slices.ContainsFunc(list, named(string(kind))) {
			const why = "did not fit --for or the cluster"
			list = append(list, Coverage{Name: string(kind), Result: NotTested, Detail: why})
		}
	}
	if o.Kinds == nil && len(o.SurviveOutage) == 0 {
		list = append(list, Coverage{Name: string(chaos.Outage), Result: NotTested, Detail: "needs --survive-outage"})
	}
	return list
}

func named(name string) func(Coverage) bool { return func(c Coverage) bool { return c.Name == name } }

// coverageOf returns the result for the kind of the fault f.
func (r *Report) coverageOf(f chaos.Fault, o *Options) Coverage {
	c := Coverage{Name: kindName(f)}
	var failed bool
	var moved *Impact // the slowest failover
	for n := range r.Faults {
		i := &r.Faults[n]
		if i.Kind != f.Kind || kindName(i.fault.Fault) != c.Name {
			continue
		}
		c.Ran++
		if !i.Met {
			continue
		}
		c.Met++
		failed = failed || r.contributes(i, o)
		if i.movedOn() && (moved == nil || i.Failover.Seconds > moved.Failover.Seconds) {
			moved = i
		}
	}
	explained := r.Verdict == Passed || r.failure.deciding != nil
	switch {
	case c.Ran == 0:
		c.Result, c.Detail = NotTested, "the run ended first"
	case c.Met == 0:
		c.Result, c.Detail = NotTested, "affected no request"
	case !explained:
		c.Result = OnlyMet
	case failed:
		c.Result = Failed
	case !isOutage(f):
		c.Result = Survived
	case moved != nil:
		c.Result, c.Detail = Survived, moved.Operation+" "+moved.failoverText()
	default:
		c.Result = WaitedOut
	}
	return c
}

// contributes reports whether a fault has failed the program, or has affected it as the deciding one did.
func (r *Report) contributes(i *Impact, o *Options) bool {
	tooLong := o.MaxOutage > 0 && i.Gap > o.MaxOutage.Seconds()
	return i.Deciding || tooLong || (r.failure.reason == exitCode && i.abandoned > 0)
}

// coverageFacts returns a fact for each result.
func (r *Report) coverageFacts() (facts report.Facts) {
	for _, heading := range []struct {
		name   string
		result Result
	}{
		{"Survived", Survived},
		{"Waited out", WaitedOut},
		{"Met", OnlyMet},
		{"Failed", Failed},
		{"Not tested", NotTested},
	} {
		var lines []Coverage
		for _, c := range r.Coverage {
			if c.Result != heading.result {
				continue
			}
			lines = addToLines(lines, c)
		}
		var texts []string
		for _, line := range lines {
			texts = append(texts, strings.TrimSuffix(line.Name+": "+line.Detail, ": "))
		}
		if texts != nil {
			facts = append(facts, report.Fact{Name: heading.name, Value: strings.Join(texts, "\n")})
		}
	}
	return facts
}

// addToLines adds c to the line that has the same detail and, for an outage, the same Region. Each failover
// keeps a line of its own.
func addToLines(lines []Coverage, c Coverage) []Coverage {
	outage, form, isOutage := strings.Cut(c.Name, "(")
	for i, line := range lines {
		switch {
		case line.Detail != c.Detail:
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
	return strings.TrimSuffix(strings.ReplaceAll(string(c.Result), "-", " ")+": "+c.Detail, ": ")
}
