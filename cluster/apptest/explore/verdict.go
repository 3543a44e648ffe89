package explore

import (
	"errors"
	"fmt"
	"slices"
)

// Verdict classifies the outcome of a run.
type Verdict string

// Verdicts, worst first. The first five are findings.
const (
	RerunFails Verdict = "rerun-fails" // the command failed, and failed again without the fault
	WrongState Verdict = "wrong-state" // the command succeeded, but the final state is wrong or the check failed
	Hang       Verdict = "hang"        // the command exceeded its time limit
	Failure    Verdict = "failure"     // the command failed at a fault that it must survive
	Leak       Verdict = "leak"        // an extra key or grant remains
	Note       Verdict = "note"        // something extra remains, which is not certainly a bug
	GaveUp     Verdict = "gave-up"     // the command failed at a lasting fault and did no harm
	Passed     Verdict = "passed"
	NotReached Verdict = "not-reached" // the fault could not be injected
	Unfinished Verdict = "unfinished"  // the command was still failing over from a silent Region at Options.Timeout
)

func verdicts() []Verdict {
	return []Verdict{RerunFails, WrongState, Hang, Failure, Leak, Note, GaveUp, Passed, NotReached, Unfinished}
}

// rank is 0 for the worst verdict, and -1 for an unknown one.
func (v Verdict) rank() int { return slices.Index(verdicts(), v) }

func (v Verdict) isFinding() bool { return v.rank() >= 0 && v.rank() < Note.rank() }

func (v Verdict) isInconclusive() bool { return v == NotReached || v == Unfinished }

// An observation is everything that one run produced.
type observation struct {
	*recording
	snapshot // after the last execution of the command

	exit      Exit
	rerun     *Exit // nil if the command was not run again
	check     *Exit // of Options.Check; nil if it did not run
	stoppedBy error // the watchdog's reason, if it has stopped the command
}

// leftKeyBehind reports whether the command failed and left a new key that no alias names, and was
// not rerun. A rerun would show whether the command finds the key again.
func (o *observation) leftKeyBehind() bool {
	return !o.exit.OK() && o.rerun == nil && len(o.unaliased) > 0 && !o.fault.Kind.byOperator()
}

// classify returns the verdict on one run of the user's command with a fault, and a sentence that justifies
// it. It checks in order whether the fault hit a request, whether the command hung, whether a rerun
// without the fault failed too, and whether the final state equals want, that of a run without faults.
// mustSurvive says that the command has to succeed despite the fault.
func classify(o *observation, want *expectation, mustSurvive bool) (Verdict, string) {
	ended := fmt.Sprintf("The %s %s", o.exit.Subject(), o.exit)
	switch {
	case o.injectErr != nil:
		return NotReached, fmt.Sprintf("The fault could not be injected: %v", o.injectErr)
	case o.hits == 0 && !o.exit.OK():
		return NotReached, ended + " before any request matched the fault."
	case o.hits == 0 && o.ruledOut != "": // the command's own precautions made the fault impossible
		return Passed, o.ruledOut
	case o.hits == 0:
		return NotReached, "No request matched the fault."
	case o.exit.TimedOut:
		return classifyTimeout(o, ended)
	case o.rerun != nil && !o.rerun.OK():
		return RerunFails, fmt.Sprintf("%s. A rerun without the fault %s.", ended, o.rerun)
	}
	if !o.exit.OK() {
		verdict, reason := classifyFailure(o, want)
		if mustSurvive && verdict != WrongState { // WrongState is the worse verdict
			verdict = Failure
		}
		return verdict, reason
	}
	verdict, problem := classifyState(o, want)
	if verdict == Passed {
		return Passed, ""
	}
	return verdict, fmt.Sprintf("The %s succeeded, but %s.", o.exit.Subject(), problem)
}

// classifyTimeout returns the verdict on a command that had to be stopped. ended says so.
func classifyTimeout(o *observation, ended string) (Verdict, string) {
	w, region := &o.watchdog, o.fault.Region
	switch waited := errors.Is(o.stoppedBy, errWaited); {
	case waited && w.total:
		return Hang, fmt.Sprintf("The command was still waiting for %s after %v in total.", region, w.waitLimit)
	case waited:
		return Hang, fmt.Sprintf("A call was still waiting for %s after %v, with its retries.", region, w.waitLimit)
	case o.stoppedBy == nil && w.progressed:
		return Unfinished, ended + ", but calls were failing over. Make fewer calls, or raise --timeout."
	}
	return Hang, ended + "."
}

// classifyFailure returns the verdict on the harm that a failed command did, and a sentence that justifies it.
// If the command was rerun without the fault, that succeeded, and the final state must equal want. A command
// that did no harm has only given up.
func classifyFailure(o *observation, want *expectation) (Verdict, string) {
	ended := fmt.Sprintf("The %s %s", o.exit.Subject(), o.exit)
	if o.leftKeyBehind() { // only a Note: without a rerun, it is unknown whether the command would reuse the key
		return Note, fmt.Sprintf("%s, and left a %s without an alias.", ended, o.unaliased[0])
	}
	if o.rerun != nil { // otherwise the work is unfinished, and no state is expected
		if verdict, problem := classifyState(o, want); verdict != Passed {
			return verdict, fmt.Sprintf("%s. A rerun succeeded, but %s.", ended, problem)
		}
	}
	return GaveUp, ended + "."
}

// classifyState compares the final state of a command that has reported success with want, the state after
// a run without faults. States are multisets of facts, such as a key or an alias. It returns the verdict
// and, unless that is Passed, a clause that names one difference.
//
// A failed check script or a missing fact is a WrongState. classifySurplus judges extra facts.
func classifyState(o *observation, want *expectation) (Verdict, string) {
	if o.check != nil && !o.check.OK() {
		return WrongState, "the check " + o.check.String()
	}
	switch o.fault.Kind { // these two faults change the state themselves
	case AliasMoved: // the command may rightly have worked on the alias's old key or its new one
		return Passed, ""
	case PrimaryMoved:
		// It suffices that the command made the same writes, perhaps in other Regions to follow the primary.
		if slices.Equal(writes(o.calls), writes(o.baseline)) {
			return Passed, ""
		}
		want = want.ignoring(roleFact) // which Region has the primary
	}
	d := want.compare(o.state)
	if d.empty() {
		return Passed, ""
	}
	if len(d.missing) > 0 {
		return WrongState, "the final state lacks " + d.missing[0].text
	}
	return classifySurplus(o, want, d.extra)
}

// classifySurplus judges a final state that has all the facts of want, the state after a run without
// faults, and also those in surplus. An extra key or grant is a Leak, and anything else a WrongState. The
// verdict is only a Note if the fault made the surplus hard to avoid.
func classifySurplus(o *observation, want *expectation, surplus []fact) (Verdict, string) {
	f := o.fault
	verdict, extra := WrongState, surplus[0]
	for _, kind := range []string{grantFact, keyFact} { // the last match wins, so a key is reported first
		if i := slices.IndexFunc(surplus, func(other fact) bool { return other.kind == kind }); i >= 0 {
			verdict, extra = Leak, surplus[i]
		}
	}
	// Deleting a temporary resource is cleanup, which may be best effort. Deleting one that existed
	// before is the command's job, so it must not report success if a lasting fault prevented that.
	deletedWithoutFaults := want.initial[extra] > want.state[extra] // its counts before and after that run
	if f.Kind.lasting() && o.exit.OK() && deletedWithoutFaults {
		return WrongState, "the final state still has " + extra.text
	}
	// AWS cannot recognize a retry of these two operations, so a lost response makes them happen twice.
	noIdempotencyToken := f.Kind == LostResponse && (f.Operation == "CreateKey" || f.Operation == "RotateKeyOnDemand")
	isCleanup := slices.Contains([]string{"ScheduleKeyDeletion", "RevokeGrant", "RetireGrant"}, f.Operation)
	cleanupBlocked := f.Kind.regional() || (f.Kind == LastingError && isCleanup) // regional: a Region is down
	if noIdempotencyToken || (cleanupBlocked && verdict == Leak) {
		verdict = Note
	}
	return verdict, "the final state has a surplus: " + extra.text
}

// writes returns the operations of the successful writes, sorted.
func writes(calls []Call) (operations []string) {
	for _, c := range calls {
		if c.mutating() && c.Error == "" {
			operations = append(operations, c.Operation)
		}
	}
	slices.Sort(operations)
	return operations
}
