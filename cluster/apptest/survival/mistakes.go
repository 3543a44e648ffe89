package survival

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/mistake"
	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// A Mistake is a likely bug that the program's requests reveal.
type Mistake = mistake.Mistake

// findMistakes names the likely reasons for the program's failure. Without a failure, it names only what is
// always wrong, and an outage that the program has merely waited out.
func (r *Report) findMistakes(o *Options) {
	deciding := r.failure.deciding
	var found []Mistake
	if deciding != nil {
		found = r.explain(deciding, o)
		for n := range r.Faults {
			if i := &r.Faults[n]; i != deciding && r.tooLong(i, o) {
				found = append(found, r.explain(i, o)...)
			}
		}
	}
	if r.failure.text == "" {
		found = r.warnings(o)
	}
	// A program may get requests rejected on purpose, so these count only if nothing else explains a failure.
	unexplained := r.failure.text != "" && r.failure.stalled == nil && len(found) == 0
	for _, m := range r.trace.rejectedRequests(nil) {
		if unexplained || m.ID == "arn-of-another-region" {
			found = append(found, m)
		}
	}
	found = append(found, r.trace.rejectedFailovers()...)
	r.Mistakes = []Mistake{} // an empty array in JSON, not null
	for _, m := range found {
		listed := slices.ContainsFunc(r.Mistakes, func(other Mistake) bool { return other.ID == m.ID })
		if !listed && m.ID != "" {
			r.Mistakes = append(r.Mistakes, m)
		}
	}
}

// warnings returns the mistakes of a program that has not failed, but would in a longer outage.
func (r *Report) warnings(o *Options) (found []Mistake) {
	stayed := r.worst((*Impact).stayed, compareGaps)
	if stayed != nil && !r.failsOver(func(*Impact) bool { return true }) {
		found = r.explain(stayed, o)
	}
	if silence := r.stillWaiting(o); silence != nil {
		found = append(found, r.noTimeoutMistake(silence))
	}
	return found
}

// failsOver reports whether the program has tried another Region during one of the selected faults.
func (r *Report) failsOver(selects func(*Impact) bool) bool {
	return slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Failover != nil && selects(&i) })
}

// explain returns what the program did wrong during a fault.
func (r *Report) explain(i *Impact, o *Options) (found []Mistake) {
	if rejected := r.trace.rejectedRequests(i.fault); rejected != nil || i.firstFailure == nil {
		return rejected
	}
	if isPartialOutage(i.fault.Fault) && lacksTimeout(i, o) {
		return []Mistake{r.noTimeoutMistake(i)}
	}
	if !isOutage(i.fault.Fault) {
		return r.retryMistakes(i)
	}
	if r.needsEveryRegion(i) {
		i.Failover = nil // the writes to other Regions were not one
		found = append(found, everyRegionMistake(i))
	}
	if lacksTimeout(i, o) {
		found = append(found, r.noTimeoutMistake(i))
	}
	switch {
	case len(found) > 0:
		return found
	case i.Failover == nil:
		return []Mistake{r.noFailoverMistake(i)}
	case i.Failover.Succeeded && r.tooLong(i, o):
		return []Mistake{slowFailoverMistake(i)}
	}
	return nil
}

// lacksTimeout reports whether a silence has held a request for the hang limit, or for as long as it could.
func lacksTimeout(i *Impact, o *Options) bool {
	if i.longestHeld == nil {
		return false
	}
	heldToEnd := i.longestHeld.end >= i.fault.undoing-margin && i.Waited >= seconds(i.fault.For/2)
	return i.Waited >= seconds(o.hangLimit()) || (heldToEnd && i.Failover == nil)
}

// sentences joins the parts of a fix, of which some may be empty.
func sentences(parts ...string) string {
	return strings.Join(strings.Fields(strings.Join(parts, " ")), " ")
}

func (r *Report) noTimeoutMistake(i *Impact) Mistake {
	held := i.longestHeld
	fix := "Set a timeout of a few seconds, and then fall back to another Region."
	if r.failsOver(func(*Impact) bool { return true }) {
		fix = "Set a timeout of a few seconds."
	}
	return Mistake{
		ID:    "no-timeout",
		Title: fmt.Sprintf("A request to a silent Region has no timeout within %ds", int(i.Waited)),
		Evidence: fmt.Sprintf("At %.2f s, %s went to %s, and waited %.2f s for a response.",
			held.start.Seconds(), held.operation, held.region, i.Waited),
		Fix: sentences(fix, mistake.ForSDK(held.sdk).Timeout),
	}
}

// noFailoverMistake names the kind of failure that the program does not handle, if it handles others. It
// returns the zero value if the cause is unclear.
func (r *Report) noFailoverMistake(i *Impact) Mistake {
	m := mistake.NoFailover(i.Operation, impaired(i.fault.Fault))
	m.Evidence = fmt.Sprintf("At %.2f s, during `%s`, %s failed and was sent nowhere else.",
		i.Begin, i.title, i.Operation)
	closes := i.fault.Mode == rules.ModeRefuse
	sameOperation := func(other *Impact) bool { return other.Operation == i.Operation }
	sameFailure := func(other *Impact) bool {
		sameError := other.firstFailure.err == i.firstFailure.err
		return sameOperation(other) && sameError && (other.fault.Mode == rules.ModeRefuse) == closes
	}
	switch {
	case r.failsOver(func(other *Impact) bool { return sameFailure(other) && other.Failover.Seconds > i.Gap }):
		return slowFailoverMistake(i) // this outage was only too short for it
	case r.failsOver(sameFailure): // the requests do not show why it did not this time
		return Mistake{}
	case !r.failsOver(sameOperation): // the general advice applies
	case closes:
		m.ID, m.Title = "no-failover-on-closed-connection", "A closed connection does not lead to a failover"
		m.Fix = sentences("Fall back after connection errors too.",
			mistake.ForSDK(i.firstFailure.sdk).ClosedConnection)
	case i.firstFailure.err == noResponse:
		m.ID, m.Title = "no-failover-on-timeout", "A timeout does not lead to a failover"
		m.Fix = "Fall back after a timeout too."
	default:
		m.Fix = "Fall back after " + i.firstFailure.err + " too."
	}
	if i.GivenUp == 0 { // it was still trying when the outage ended, and might have failed over later
		m.Fix = sentences(m.Fix, failOverSooner(i.firstFailure))
	}
	return m
}

func slowFailoverMistake(i *Impact) Mistake {
	return Mistake{
		ID:    "slow-failover",
		Title: "The failover from " + impaired(i.fault.Fault) + " is too slow",
		Evidence: fmt.Sprintf("At %.2f s, during `%s`, %s went %.2f s without a success.",
			i.Begin, i.title, i.Operation, i.Gap),
		Fix: sentences("Fall back sooner.", failOverSooner(i.firstFailure)),
	}
}

// failOverSooner returns advice against the delays that a failed request shows, or "" if it shows none.
func failOverSooner(failure *request) (fix string) {
	if failure.retriedBySDK() {
		fix = "Retry less before you fall back."
	}
	if failure.end-failure.start > 2*time.Second {
		fix = sentences(fix, "Use a shorter timeout.", mistake.ForSDK(failure.sdk).Timeout)
	}
	return fix
}

// isWrite reports whether an operation encrypts new data or a new data key.
func isWrite(operation string) bool {
	return operation == "Encrypt" || operation == "ReEncrypt" || strings.HasPrefix(operation, "GenerateDataKey")
}

// needsEveryRegion reports whether an outage has stopped a write that the program sends to several Regions.
func (r *Report) needsEveryRegion(i *Impact) bool {
	if i.firstFailure == nil || !isWrite(i.Operation) || !r.trace.writesBeside(impaired(i.fault.Fault)) {
		return false
	}
	if i.Failover == nil {
		return true
	}
	// The same operation in each Region looks like a failover. It was none if the program has still failed, and has
	// survived no other outage in that way.
	otherOutage := func(other *Impact) bool {
		return other.fault != i.fault && isOutage(other.fault.Fault) && other.Operation == i.Operation
	}
	return i.Failover.Succeeded && r.failure.reason == exitCode && !r.failsOver(otherOutage)
}

// writesBeside reports whether the program writes to other Regions about as often as to the given one, while
// that one works.
func (t *trace) writesBeside(region string) bool {
	here, elsewhere := 0, 0
	working := true
	for _, r := range t.requests {
		switch {
		case !isWrite(r.operation):
		case r.region == region:
			working = r.err == ""
			if working {
				here++
			}
		case working && r.err == "":
			elsewhere++
		}
	}
	return elsewhere > 0 && 2*elsewhere >= here
}

func everyRegionMistake(i *Impact) Mistake {
	return Mistake{
		ID:    "write-needs-every-region",
		Title: "A write needs every Region",
		Evidence: fmt.Sprintf("The program encrypts in several Regions while all work. At %.2f s, %s failed in %s.",
			i.firstFailure.start.Seconds(), i.Operation, impaired(i.fault.Fault)),
		Fix: "Encrypt in one Region with a multi-Region key, whose replicas can all decrypt, " +
			"and fall back to a replica when that Region is down.",
	}
}

// retryQuota is the number of retries that a standard SDK client can have pending, at the highest cost per retry.
const retryQuota = 35

// retryMistakes diagnoses a transient fault after which the program has given up calls.
func (r *Report) retryMistakes(i *Impact) []Mistake {
	if !isTransient(i.fault.Fault) || i.GivenUp == 0 || i.Failover != nil || !i.lastGivenUp.retryable {
		return nil
	}
	failure := i.lastGivenUp
	m := Mistake{Evidence: fmt.Sprintf("At %.2f s, %s in %s got %s, and was not sent again.",
		failure.start.Seconds(), failure.operation, failure.region, failure.err)}
	advice := mistake.ForSDK(failure.sdk)
	rule := rules.Rule{Attempts: i.fault.Attempts}
	switch {
	case rule.SparesRetries() && failure.invocation != 0 && r.retried >= retryQuota:
		m.ID, m.Title = "retry-quota", "The SDK stopped retrying, probably because its retry quota was empty"
		m.Fix = "Limit the concurrent requests of a client, or retry in the application. " +
			"`attempts fair` spares the quota."
	case i.retried == 0 && i.Kind == chaos.Error && advice.ServerError != "":
		m.ID, m.Title = "no-retry", "The SDK does not retry this error"
		m.Fix = advice.ServerError
	case r.retried == 0 && failure.maxAttempts <= 1: // nothing shows that retries are on
		m.ID, m.Title = "no-retry", "A transient error was not retried by the SDK, or in another Region"
		m.Fix = sentences("Leave the SDK's retries on, or retry throttling and 5xx errors with backoff.", advice.Retry)
	case i.retried > 0 && !rule.SparesRetries():
		m.ID, m.Title = "retries-exhausted", "The errors outlasted the retries, and no other Region was tried"
		m.Fix = "Retry for longer, with backoff, or fall back to a replica in another Region."
	default:
		return nil
	}
	return []Mistake{m}
}
