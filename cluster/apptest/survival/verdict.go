package survival

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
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
	deciding *Impact  // the fault that has caused it; nil if none stands out
	stalled  *request // if only Meridian's own slowness explains the failure, a request that shows it
}

type reason int

const (
	exitCode     reason = iota + 1 // of the command, the load or the check
	longOutage                     // beyond --max-outage
	stillWaiting                   // at the hang limit
	waitedOut                      // for the end of an outage that it must survive
	noSuccess                      // even without a fault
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
	for n := range r.Faults {
		i := &r.Faults[n]
		i.Deciding, i.title = i == r.failure.deciding, i.Fault
		if o.Schedule == nil {
			i.title = describe(i.fault.Fault)
		}
	}
	r.findMistakes(o)
	r.Coverage = r.coverage(o)

	switch r.Verdict {
	case MeridianFailed:
		v := r.Checkers[violated]
		r.Summary = fmt.Sprintf("Meridian failed, not your program: its checker %q found that %s",
			v.Checker, v.Violation)
	case Inconclusive:
		r.Summary = "Inconclusive: " + r.Problem
	case ProgramFailed:
		r.Summary = "Your program failed: " + r.failure.text
		if len(r.Mistakes) > 0 && r.failure.deciding != nil {
			r.Summary += ". " + r.Mistakes[0].Title
		}
		r.Summary += r.outagesThat(Failed, "Not survived") + r.untestedOperations(o)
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
	if r.GivenUp > 0 {
		summary += fmt.Sprintf(". It gave up %s, which no load or check noticed", view.Count(r.GivenUp, "call"))
	}
	return summary + r.outagesThat(NotTested, "Not tested") + r.untestedOperations(o)
}

// untestedOperations returns sentences for the summary that name the operations which the program has sent to a
// Region in --survive-outage, but never while that was down.
func (r *Report) untestedOperations(o *Options) (text string) {
	for _, region := range o.SurviveOutage {
		met := map[string]bool{} // by operation
		for _, q := range r.trace.requests {
			if q.region == region && !met[q.operation] {
				met[q.operation] = q.unavailable && q.cause != nil && isOutage(q.cause.Fault)
			}
		}
		untested := slices.DeleteFunc(slices.Sorted(maps.Keys(met)), func(name string) bool { return met[name] })
		if len(untested) > 0 {
			text += fmt.Sprintf(". Not tested in an outage of %s: %s", region, strings.Join(untested, ", "))
		}
	}
	return text
}

// outagesThat returns sentences for the summary that name the forms of outage with a result.
func (r *Report) outagesThat(result Result, heading string) (text string) {
	for _, line := range r.coverageLines(result) {
		if strings.HasPrefix(line, "outage of ") {
			text += ". " + heading + ": " + line
		}
	}
	return text
}

// programFailure returns the first condition that the program has not met. One that Meridian's own slowness
// explains comes last.
func (r *Report) programFailure(o *Options) failure {
	all := []failure{r.neverSucceeded(), r.exitFailure(o), r.outageFailure(o), r.waitFailure(o), r.failoverFailure(o)}
	if n := slices.IndexFunc(all, func(f failure) bool { return f.text != "" && f.stalled == nil }); n >= 0 {
		return all[n]
	}
	return cmp.Or(all...)
}

// neverSucceeded fails a program whose work has failed even where no fault was to blame. Probes do not count.
func (r *Report) neverSucceeded() failure {
	work := 0
	for _, q := range r.trace.requests {
		work = max(work, workRank(q.operation))
	}
	counts := map[string]int{} // by error
	var commonest request
	for _, q := range r.trace.requests {
		metFault := q.cause != nil && q.failed && (q.unavailable || q.continues)
		cutOff := q.err == noResponse && r.precedesExit(&q)
		alreadyDone := q.err == kmsapi.AlreadyExistsException // as in an idempotent start-up
		if metFault || cutOff || alreadyDone || workRank(q.operation) < work {
			continue
		}
		if q.err == "" {
			return failure{}
		}
		counts[q.err]++
		if commonest.outcome == nil || counts[q.err] > counts[commonest.err] {
			commonest = q
		}
	}
	if commonest.outcome == nil {
		return failure{}
	}
	text := fmt.Sprintf("every %s failed even without a fault, mostly with %s", commonest.operation, commonest.err)
	if commonest.err == kmsapi.NotFoundException {
		text += fmt.Sprintf("; create %s in %s with --seed-file", cmp.Or(commonest.key, "its key"), commonest.region)
	}
	return failure{text: text, reason: noSuccess}
}

func (r *Report) exitFailure(o *Options) failure {
	f := failure{text: r.badExit(o), reason: exitCode, deciding: r.causeOfExit()}
	if f.text == "" {
		return failure{}
	}
	if f.deciding != nil {
		f.deciding.focus(cmp.Or(f.deciding.lastGivenUp, f.deciding.lastFailure).operation)
	}
	f.stalled = r.stallBeforeExit(f.deciding)
	return f
}

func (r *Report) outageFailure(o *Options) failure {
	if o.MaxOutage == 0 || r.LongestGap <= o.MaxOutage.Seconds() || r.Missed > 0 {
		return failure{}
	}
	worst := cmp.Or(
		r.worst(func(i *Impact) bool { return r.tooLong(i, o) }, compareGaps),
		r.worst(func(i *Impact) bool { return i.Operation != "" }, compareGaps),
	)
	text := fmt.Sprintf("%s went %.2f s without a success, and --max-outage allows %v",
		worst.Operation, worst.Gap, o.MaxOutage)
	return failure{text, longOutage, worst, r.stallInGap(worst, o.MaxOutage)}
}

// tooLong reports whether a fault has made the program exceed --max-outage, even apart from Meridian's slowness.
func (r *Report) tooLong(i *Impact, o *Options) bool {
	return o.MaxOutage > 0 && i.Gap > o.MaxOutage.Seconds() && r.stallInGap(i, o.MaxOutage) == nil
}

func (r *Report) waitFailure(o *Options) failure {
	// A schedule says itself how long its silences last, and --max-outage how much of that is acceptable.
	mustGiveUp := o.HangLimit > 0 || (o.MaxOutage > 0 && o.Schedule == nil)
	silence := r.stillWaiting(o)
	if silence == nil || !mustGiveUp {
		return failure{}
	}
	text := fmt.Sprintf("it was still waiting for a response after %v", o.hangLimit())
	return failure{text, stillWaiting, silence, nil}
}

// failoverFailure fails a program that has kept trying a Region in --survive-outage, or kept waiting for it, until
// the outage was ended. An operation that first failed late in the outage has had no time to fail over.
func (r *Report) failoverFailure(o *Options) failure {
	for n := range r.Faults {
		i := &r.Faults[n]
		if !o.mustSurvive(i) || r.end <= i.fault.undoing || r.workedWithout(o, impaired(i.fault.Fault)) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(i.operations)) {
			op := i.operations[name]
			if op.firstFailure == nil || op.failover.succeeded() {
				continue
			}
			available := i.fault.undoing - op.firstFailure.start
			persisted := op.lastFailure != op.firstFailure || op.lastFailure.end >= i.fault.undoing-margin
			if available >= o.hangLimit()/2 && persisted {
				i.focus(name)
				const format = "%s waited for the outage of %s to end, and no other Region served it within %.0f s"
				text := fmt.Sprintf(format, name, impaired(i.fault.Fault), available.Seconds())
				return failure{text: text, reason: waitedOut, deciding: i}
			}
		}
	}
	return failure{}
}

// outlasted reports whether the program has stayed in a Region that was down, and has ended before the outage did.
func (r *Report) outlasted(region string) bool {
	return slices.ContainsFunc(r.Faults, func(i Impact) bool {
		return i.fault.outlasted && impaired(i.fault.Fault) == region
	})
}

// workedWithout reports whether the program has done its work while a Region was down, without a failover. Its requests
// and its exit code cannot show that: those of a cache are the same as those of a worker that backs off.
func (r *Report) workedWithout(o *Options, region string) bool {
	return r.outlasted(region) && o.verifiesWork()
}

// verifiesWork reports whether a pass shows that the program has done its work. Its requests alone cannot.
func (o *Options) verifiesWork() bool { return o.Load != "" || o.Check != "" }

// abandonedWork complains of calls that the program has or may have given up, unless a load or a check has verified
// its work.
func (r *Report) abandonedWork(o *Options) string {
	switch {
	case o.verifiesWork():
	case r.GivenUp > 0:
		return fmt.Sprintf("the command gave up %s, unless it retries outside its SDK, and nothing shows that its "+
			"work was done; let the SDK retry each call, or verify the work with --check or --load",
			view.Count(r.GivenUp, "call"))
	case r.assumesRetries():
		return "the command's requests have no invocation IDs, so nothing shows that it retried those that failed; " +
			"verify its work with --check or --load"
	}
	return ""
}

// unverifiedWork complains of a program that has outlasted an outage, but has neither a load nor a check.
func unverifiedWork(region string) string {
	return fmt.Sprintf("the command stayed in %s during its outage, and nothing shows that it worked meanwhile; "+
		"fail over or, if it needs no KMS then, as with a cache, verify its work with --check or --load", region)
}

// mustSurvive reports whether a fault is the outage of a Region in --survive-outage.
func (o *Options) mustSurvive(i *Impact) bool {
	return isOutage(i.fault.Fault) && slices.Contains(o.SurviveOutage, impaired(i.fault.Fault))
}

func (r *Report) badExit(o *Options) string {
	switch {
	case o.Service && !r.serviceStopped:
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

// stillWaiting returns a silence that has held a request for the hang limit, or nil.
func (r *Report) stillWaiting(o *Options) *Impact {
	return r.worst(func(i *Impact) bool { return i.Waited >= seconds(o.hangLimit()) }, compareGaps)
}

// precedesExit reports whether the program exited soon after a request, which may be nil.
func (r *Report) precedesExit(req *request) bool { return req != nil && r.end-req.end <= crashDelay }

// causeOfExit returns the fault that is the likeliest reason for a bad exit code, or nil.
func (r *Report) causeOfExit() *Impact {
	// The program has stopped working after a call that it gave up, however long it then took to exit.
	isFinal := func(req *request) bool {
		return req != nil && r.trace.requests[len(r.trace.requests)-1].start-req.end <= crashDelay
	}
	crashed := r.worst(
		func(i *Impact) bool { return isFinal(i.lastGivenUp) },
		func(a, b *Impact) int { return cmp.Compare(a.lastGivenUp.end, b.lastGivenUp.end) },
	)
	// It has counted such requests, and reported them later.
	counted := r.worst(
		func(i *Impact) bool { return i.GivenUp > 0 },
		func(a, b *Impact) int { return cmp.Or(compareOutages(a, b), a.GivenUp-b.GivenUp) },
	)
	// It has kept trying a Region that was down, or has ended in an outage although other requests followed, as
	// they do if a job needs every Region.
	inOutage := r.worst(
		func(i *Impact) bool { return i.stayed() || (isOutage(i.fault.Fault) && r.precedesExit(i.lastFailure)) },
		func(a, b *Impact) int { return cmp.Compare(a.lastFailure.end, b.lastFailure.end) },
	)
	return cmp.Or(crashed, counted, inOutage)
}

// problem returns the reason why the run proves nothing, or "".
func (r *Report) problem(o *Options) string {
	failed := r.failure.text != ""
	overlapped := slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Requests > 0 })
	broken := slices.IndexFunc(r.Faults, func(i Impact) bool { return i.Error != "" })
	switch q := r.failure.stalled; {
	case r.unattachedTests != "" && (!failed || r.failure.deciding == nil):
		return r.unattachedTests
	case r.Requests == 0 && r.failure.reason == exitCode && !r.Exit.TimedOut:
		return "there was no KMS request, and " + r.failure.text + "; an old SDK may have called AWS instead"
	case r.Requests == 0 && o.KeysIgnored:
		return "there was no KMS request; other AWS services send theirs only with --enforce-keys"
	case r.Requests == 0:
		return fmt.Sprintf("the command %s, and made no KMS request; %s", r.Exit, command.NoRequestHint)
	case r.failure.reason == noSuccess && o.MaxOutage == 0:
		return r.failure.text
	case q != nil:
		return fmt.Sprintf("%s, but the machine is busy: %s waited %.2f s for Meridian, which no fault explains",
			r.failure.text, q.operation, (q.end - q.start).Seconds())
	case failed && !overlapped && r.failure.reason != noSuccess:
		return r.failure.text + ", although none of its requests met a fault"
	case failed && r.failure.deciding == nil && strings.Contains(r.Excerpt, "UnsupportedService"):
		return r.failure.text + ", and it calls an AWS service that is not provided; use --forward-to"
	case r.failure.reason == waitedOut && r.outlasted(impaired(r.failure.deciding.fault.Fault)):
		return unverifiedWork(impaired(r.failure.deciding.fault.Fault))
	case failed:
		return ""
	case !overlapped:
		return "no request overlapped a fault in its Region; let the command send requests for longer"
	case broken >= 0:
		return fmt.Sprintf("the fault `%s` failed: %s", r.Faults[broken].Fault, r.Faults[broken].Error)
	case o.MaxOutage > 0 && r.Missed > 0:
		return fmt.Sprintf("%d requests were not observed, so --max-outage cannot be judged; send fewer", r.Missed)
	}
	return cmp.Or(r.untestedRegion(o), r.unprovedFailover(o), r.abandonedWork(o), r.tooMildProblem(o))
}

// untestedRegion complains of a Region in --survive-outage during whose outages the program sent no request.
func (r *Report) untestedRegion(o *Options) string {
	for _, region := range o.SurviveOutage {
		tested := slices.ContainsFunc(r.Faults, func(i Impact) bool {
			f := i.fault
			return isOutage(f.Fault) && impaired(f.Fault) == region && len(r.trace.during(f.span())) > 0
		})
		if !tested && !r.leftRegions[region] { // a program that has left the Region works without it
			return fmt.Sprintf("the command sent no request during an outage of %s; "+
				"let it send requests more often and for longer, or add that outage to the schedule", region)
		}
	}
	return ""
}

// unprovedFailover complains if no request has met the outage of any Region in --survive-outage, or if the program
// has worked elsewhere in none of the outages of a Region that its requests have met.
func (r *Report) unprovedFailover(o *Options) string {
	survived := map[string]bool{} // by Region whose outage was met
	for n := range r.Faults {
		if i := &r.Faults[n]; o.mustSurvive(i) && i.Met {
			region := impaired(i.fault.Fault)
			survived[region] = survived[region] || r.trace.workedElsewhere(i) || r.workedWithout(o, region)
		}
	}
	if len(o.SurviveOutage) > 0 && len(survived) == 0 {
		return fmt.Sprintf("no request met an outage of %s; set the command's Region, as with AWS_REGION, "+
			"or name one that it keeps calling in --survive-outage", strings.Join(o.SurviveOutage, " or "))
	}
	for _, region := range o.SurviveOutage {
		switch ok, met := survived[region]; {
		case ok || !met:
		case r.outlasted(region):
			return unverifiedWork(region)
		default:
			return fmt.Sprintf("no other Region served the requests that met the outage of %s; "+
				"make its outage longer, or use `meridian explore`, whose outages never end", region)
		}
	}
	return ""
}

// leftBeforeOutage reports whether the run is inconclusive, and no outage was met because the program had left its
// Region for good, as after an initial fault.
func (r *Report) leftBeforeOutage(o *Options) bool {
	left := slices.ContainsFunc(o.SurviveOutage, func(region string) bool { return r.leftRegions[region] })
	met := slices.ContainsFunc(r.Faults, func(i Impact) bool { return o.mustSurvive(&i) && i.Met })
	return r.Verdict == Inconclusive && left && !met
}

// tooMildProblem complains of a run that even a client without retries would have passed, unless the user asked for
// just that.
func (r *Report) tooMildProblem(o *Options) string {
	canFail := func(f chaos.Fault) bool { return isTransient(f) || isOutage(f) || isPartialOutage(f) }
	ran := map[string]bool{}
	for _, i := range r.Faults {
		if i.lastFailure != nil || (i.Met && canFail(i.fault.Fault)) {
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
