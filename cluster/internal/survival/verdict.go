package survival

import (
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/clients"
)

// Verdict is the outcome of a run.
type Verdict string

// Verdicts.
const (
	Passed         Verdict = "passed"
	ProgramFailed  Verdict = "program-failed"
	MeridianFailed Verdict = "meridian-failed" // a checker found a violation, whatever the program did
	Inconclusive   Verdict = "inconclusive"
)

// judge sets the verdict and the summary. A violation by Meridian itself takes precedence. Otherwise the
// program passes or fails only if its requests met a fault; a run that proves nothing is Inconclusive,
// with the reason in r.Problem.
func (r *Report) judge(o *Options) {
	violated := slices.IndexFunc(r.Checkers, func(v clients.Verdict) bool { return v.Violation != "" })
	r.failure = r.programFailure(o)
	metFault := slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Requests > 0 })
	switch {
	case violated >= 0:
		v := r.Checkers[violated]
		r.Verdict = MeridianFailed
		r.Summary = fmt.Sprintf("Meridian failed, not your program: its checker %q found that %s", v.Judge, v.Violation)
		return
	case r.Problem != "": // already inconclusive
	case r.Requests == 0:
		r.Problem = fmt.Sprintf("the command %s, and made no KMS request; "+
			"it must use the endpoint in AWS_ENDPOINT_URL or MERIDIAN_ENDPOINT", r.Exit)
	case !metFault && r.failure != "":
		r.Problem = r.failure + ", although none of its requests met a fault"
	case !metFault:
		r.Problem = "no request overlapped a fault in its Region; let the command send requests for longer"
	case r.failure != "":
		r.Verdict, r.Summary = ProgramFailed, "Your program failed: "+r.failure
		return
	default:
		r.Problem = r.untested(o)
	}
	if r.Problem != "" {
		r.Verdict, r.Summary = Inconclusive, "Inconclusive: "+r.Problem
		return
	}
	r.Verdict, r.Summary = Passed, "Your program passed"
}

// programFailure returns the condition that the program has not met, or "".
func (r *Report) programFailure(o *Options) string {
	switch {
	case o.Service && !r.stopped:
		return fmt.Sprintf("the service %s before it was told to stop", r.Exit)
	case !o.Service && !r.Exit.OK():
		return "the command " + r.Exit.String()
	case r.Check != nil && !r.Check.OK():
		return "the check " + r.Check.String()
	case o.MaxOutage > 0 && r.LongestGap > o.MaxOutage.Seconds() && r.Missed == 0:
		return fmt.Sprintf("it went %.2f s without a successful request, and --max-outage allows %v",
			r.LongestGap, o.MaxOutage)
	}
	return ""
}

// untested returns the reason why a run without a failure is inconclusive, or "".
func (r *Report) untested(o *Options) string {
	for _, impact := range r.Faults {
		if impact.Error != "" {
			return fmt.Sprintf("the fault `%s` failed: %s", impact.Fault, impact.Error)
		}
	}
	if o.MaxOutage > 0 && r.Missed > 0 {
		return fmt.Sprintf("%d requests were not observed, so --max-outage cannot be judged; send fewer", r.Missed)
	}
	for _, region := range o.SurviveOutage { // the Regions whose outage the user asked to test
		outages, requests := 0, 0
		for _, impact := range r.Faults {
			if takesDown(impact.fault, region) {
				outages++
				requests += r.trace.count(impact)
			}
		}
		if outages == 0 {
			return region + " never went down; let the command run for longer, or add its outage to the schedule"
		}
		if requests == 0 {
			return fmt.Sprintf("the command sent no request during an outage of %s; "+
				"let it send requests more often, or increase --for", region)
		}
	}
	return ""
}

// count returns the number of requests to any Region during a fault.
func (t *trace) count(i Impact) int {
	second := float64(time.Second)
	return len(t.during(span{time.Duration(i.Begin * second), time.Duration(i.End * second)}))
}
