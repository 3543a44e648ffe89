package survival

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/view"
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

// crashDelay is how soon after a failed request a program must exit for that request to be the likely reason.
const crashDelay = 2 * time.Second

// A failure is a condition that the program has not met. The zero value means none.
type failure struct {
	text     string
	reason   reason
	deciding *Impact // the fault that has caused it; nil if none stands out
}

type reason int

const (
	exitCode     reason = iota + 1 // of the command, the load or the check
	longOutage                     // beyond --max-outage
	stillWaiting                   // at the hang limit
)

// conclude derives the verdict and its explanation from the analysis of the requests and the exit codes.
func (r *Report) conclude(o *Options) {
	r.failure = r.programFailure(o)
	r.Excerpt = r.output.excerpt(r.failure.text != "")
	violated := slices.IndexFunc(r.Checkers, func(v clients.Verdict) bool { return v.Violation != "" })
	if violated < 0 && r.Problem == "" {
		r.Problem = r.problem(o)
	}
	switch {
	case violated >= 0:
		r.Verdict = MeridianFailed
	case r.Problem != "":
		r.Verdict = Inconclusive
	case r.failure.text != "":
		r.Verdict = ProgramFailed
	default:
		r.Verdict = Passed
	}
	if r.Verdict != ProgramFailed {
		r.failure.deciding = nil
	}
	for i := range r.Faults {
		r.Faults[i].Deciding = &r.Faults[i] == r.failure.deciding
	}
	r.findMistakes(o)
	r.Coverage = r.coverage(o)

	switch r.Verdict {
	case MeridianFailed:
		v := r.Checkers[violated]
		r.Summary = fmt.Sprintf("Meridian failed, not your program: its checker %q found that %s", v.Judge, v.Violation)
	case Inconclusive:
		r.Summary = "Inconclusive: " + r.Problem
	case ProgramFailed:
		r.Summary = "Your program failed: " + r.failure.text
		if len(r.Mistakes) > 0 && r.failure.deciding != nil {
			r.Summary += ". " + r.Mistakes[0].Title
		}
	case Passed:
		r.Summary = r.passedSummary(o)
	}
}

// passedSummary says how much a pass covers.
func (r *Report) passedSummary(o *Options) string {
	met := 0
	for _, c := range r.Coverage {
		met += min(c.Met, 1)
	}
	summary := fmt.Sprintf("Your program passed. It met %d of %s of fault", met, view.Count(len(r.Coverage), "kind"))
	if r.stillWaiting(o) != nil {
		summary += fmt.Sprintf(", but has no timeout within %v", o.hangLimit())
	}
	return summary
}

// programFailure returns the first condition that the program has not met.
func (r *Report) programFailure(o *Options) failure {
	if text := r.badExit(o); text != "" {
		cause := r.causeOfExit()
		if cause != nil && cause.lastAbandoned != nil {
			cause.focus(cause.lastAbandoned.operation)
		}
		return failure{text, exitCode, cause}
	}
	if o.MaxOutage > 0 && r.LongestGap > o.MaxOutage.Seconds() && r.Missed == 0 {
		worst := r.longestOutage()
		worst.focus(worst.slowest)
		text := fmt.Sprintf("%s went %.2f s without a success, and --max-outage allows %v",
			worst.Operation, worst.Gap, o.MaxOutage)
		return failure{text, longOutage, worst}
	}
	// A schedule says itself how long its silences last, and --max-outage how much of that is acceptable.
	mustGiveUp := o.HangLimit > 0 || (o.MaxOutage > 0 && o.Schedule == nil)
	if silence := r.stillWaiting(o); silence != nil && mustGiveUp {
		silence.focus(silence.longestHeld.operation)
		text := fmt.Sprintf("it was still waiting for a response after %v", o.hangLimit())
		return failure{text, stillWaiting, silence}
	}
	return failure{}
}

func (r *Report) badExit(o *Options) string {
	switch {
	case o.Service && !r.stopped:
		return fmt.Sprintf("the service %s before it was told to stop", r.Exit)
	case !o.Service && !r.Exit.OK():
		return "the command " + r.Exit.String()
	case r.Load != nil && !r.Load.OK():
		return "the load " + r.Load.String()
	case r.Check != nil && !r.Check.OK():
		return "the check " + r.Check.String()
	}
	return ""
}

// worst returns the greatest of the impacts that qualify, or nil. Of equal ones, it returns the first.
func (r *Report) worst(qualifies func(*Impact) bool, compare func(a, b *Impact) int) (worst *Impact) {
	for n := range r.Faults {
		i := &r.Faults[n]
		if qualifies(i) && (worst == nil || compare(i, worst) > 0) {
			worst = i
		}
	}
	return worst
}

func compareOutages(a, b *Impact) int {
	return compareBools(isOutage(a.fault.Fault), isOutage(b.fault.Fault))
}

func compareGaps(a, b *Impact) int { return cmp.Or(cmp.Compare(a.Gap, b.Gap), compareOutages(a, b)) }

// longestOutage returns the fault with the longest gap, or nil if no fault has affected a request.
func (r *Report) longestOutage() *Impact {
	return r.worst(func(i *Impact) bool { return i.Operation != "" }, compareGaps)
}

// stillWaiting returns a silence that has held a request for the hang limit, or nil.
func (r *Report) stillWaiting(o *Options) *Impact {
	return r.worst(func(i *Impact) bool { return i.Waited >= seconds(o.hangLimit()) }, compareGaps)
}

// causeOfExit returns the fault that is the likeliest reason for a bad exit code, or nil.
func (r *Report) causeOfExit() *Impact {
	precedesExit := func(failure *request) bool {
		return failure != nil && !r.stopped && r.end-failure.end <= crashDelay
	}
	// The program has ended at a request that it abandoned.
	crashed := r.worst(
		func(i *Impact) bool { return precedesExit(i.lastAbandoned) },
		func(a, b *Impact) int { return cmp.Compare(a.lastAbandoned.end, b.lastAbandoned.end) },
	)
	// It has counted such requests, and reported them later.
	counted := r.worst(
		func(i *Impact) bool { return i.abandoned > 0 },
		func(a, b *Impact) int { return cmp.Or(compareOutages(a, b), a.abandoned-b.abandoned) },
	)
	// It has ended in an outage, although other requests followed, as they do if a job needs every Region.
	endedInOutage := r.worst(
		func(i *Impact) bool { return isOutage(i.fault.Fault) && precedesExit(i.lastFailure) },
		func(a, b *Impact) int { return cmp.Compare(a.lastFailure.end, b.lastFailure.end) },
	)
	// It has kept trying a Region that was down.
	stayed := r.worst(
		func(i *Impact) bool { return isOutage(i.fault.Fault) && i.firstFailure != nil && !i.movedOn() },
		compareGaps,
	)
	return cmp.Or(crashed, counted, endedInOutage, stayed)
}

// problem returns the reason why the run proves nothing, or "".
func (r *Report) problem(o *Options) string {
	failed := r.failure.text != ""
	overlapped := slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Requests > 0 })
	switch {
	case r.Requests == 0 && r.failure.reason == exitCode && !r.Exit.TimedOut:
		return "there was no KMS request, and " + r.failure.text
	case r.Requests == 0:
		return fmt.Sprintf("the command %s, and made no KMS request; "+
			"it must use the endpoint in AWS_ENDPOINT_URL or MERIDIAN_ENDPOINT", r.Exit)
	case failed && !overlapped:
		return r.failure.text + ", although none of its requests met a fault"
	case failed && r.failure.deciding == nil && strings.Contains(r.Excerpt, "UnsupportedService"):
		return r.failure.text + ", and it calls an AWS service that is not provided; use --forward-to"
	case failed:
		return ""
	case !overlapped:
		return "no request overlapped a fault in its Region; let the command send requests for longer"
	}
	return cmp.Or(r.brokenFault(), r.unobserved(o), r.untestedRegion(o), r.harmless(o))
}

func (r *Report) brokenFault() string {
	for _, impact := range r.Faults {
		if impact.Error != "" {
			return fmt.Sprintf("the fault `%s` failed: %s", impact.Fault, impact.Error)
		}
	}
	return ""
}

func (r *Report) unobserved(o *Options) string {
	if o.MaxOutage > 0 && r.Missed > 0 {
		return fmt.Sprintf("%d requests were not observed, so --max-outage cannot be judged; send fewer", r.Missed)
	}
	return ""
}

// untestedRegion complains of a Region in --survive-outage during whose outages the program sent no request.
func (r *Report) untestedRegion(o *Options) string {
	for _, region := range o.SurviveOutage {
		wentDown, sent := false, false
		for _, impact := range r.Faults {
			if takesDown(impact.fault.Fault, region) {
				wentDown = true
				sent = sent || len(r.trace.during(impact.fault.span())) > 0
			}
		}
		if !wentDown {
			return region + " never went down; let the command run for longer, or add its outage to the schedule"
		}
		if !sent {
			return fmt.Sprintf("the command sent no request during an outage of %s; "+
				"let it send requests more often, or increase --for", region)
		}
	}
	return ""
}

// harmless complains of a run that even a client without retries would have passed, unless the user asked for
// just that.
func (r *Report) harmless(o *Options) string {
	canFail := func(f chaos.Fault) bool { return isTransient(f) || isOutage(f) }
	ran := map[string]bool{}
	for _, i := range r.Faults {
		if i.firstFailure != nil || (i.Met && canFail(i.fault.Fault)) {
			return ""
		}
		ran[kindName(i.fault.Fault)] = true
	}
	chosen := o.Schedule != nil || o.Kinds != nil
	skipped := slices.ContainsFunc(r.planned, func(f chaos.Fault) bool { return canFail(f) && !ran[kindName(f)] })
	if chosen && !skipped {
		return ""
	}
	return "no request met a fault that could fail it; let the command send requests for longer"
}
