package survival

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
)

// A Mistake is a likely bug that the program's requests reveal.
type Mistake struct {
	ID       string `json:"id"`
	Title    string `json:"title"`
	Evidence string `json:"evidence"`
	Fix      string `json:"fix"`
}

// findMistakes names the likely reasons for the program's failure. Without a failure, it names only what is
// always wrong, and an outage that the program has merely waited out.
func (r *Report) findMistakes(o *Options) {
	deciding := r.failure.deciding
	r.Mistakes = nil
	switch {
	case deciding != nil:
		r.Mistakes = r.trace.rejectedRequests(deciding.fault)
		if len(r.Mistakes) == 0 {
			r.Mistakes = r.wrongReactions(deciding, o)
		}
	case r.failure.text == "":
		r.Mistakes = r.warnings(o)
	}
	// A program may get requests rejected on purpose, so these count only if nothing else explains a failure.
	unexplained := r.failure.text != "" && len(r.Mistakes) == 0
	for _, m := range r.trace.rejectedRequests(nil) {
		if (unexplained || m.ID == "arn-of-another-region") && !hasMistake(r.Mistakes, m.ID) {
			r.Mistakes = append(r.Mistakes, m)
		}
	}
	r.Mistakes = append([]Mistake{}, r.Mistakes...) // an empty array in JSON, not null
}

func hasMistake(mistakes []Mistake, id string) bool {
	return slices.ContainsFunc(mistakes, func(m Mistake) bool { return m.ID == id })
}

// warnings returns the mistakes of a program that has not failed, but would in a longer outage.
func (r *Report) warnings(o *Options) (found []Mistake) {
	stayed := r.worst(func(i *Impact) bool { return isOutage(i.fault.Fault) && i.firstFailure != nil }, compareGaps)
	if stayed != nil && !r.failsOver(func(*Impact) bool { return true }) {
		if r.needsEveryRegion(stayed) {
			found = append(found, everyRegionMistake(stayed))
		} else if !isSilence(stayed.fault.Fault) || stayed.Waited < seconds(o.hangLimit()) {
			found = append(found, r.noFailoverMistake(stayed))
		}
	}
	if silence := r.stillWaiting(o); silence != nil {
		found = append(found, noTimeoutMistake(silence))
	}
	return found
}

// failsOver reports whether the program has tried another Region during one of the selected faults.
func (r *Report) failsOver(selects func(*Impact) bool) bool {
	return slices.ContainsFunc(r.Faults, func(i Impact) bool { return i.Failover != nil && selects(&i) })
}

// wrongReactions returns what the program did wrong during the fault that has failed it.
func (r *Report) wrongReactions(i *Impact, o *Options) (found []Mistake) {
	if i.firstFailure == nil {
		return nil
	}
	if !isOutage(i.fault.Fault) {
		return r.retryMistakes(i)
	}
	if r.needsEveryRegion(i) {
		i.Failover = nil // the writes to other Regions were not one
		found = append(found, everyRegionMistake(i))
	}
	if lacksTimeout(i, o) {
		found = append(found, noTimeoutMistake(i))
	}
	// A read that is stuck in this outage keeps the program from showing that its writes would fail too.
	if write := r.stoppedWrite(); write != nil && len(found) > 0 && !hasMistake(found, everyRegionID) {
		found = append(found, everyRegionMistake(write))
	}
	switch {
	case len(found) > 0:
		return found
	case i.Failover == nil:
		return []Mistake{r.noFailoverMistake(i)}
	case i.movedOn() && r.failure.reason == longOutage:
		return []Mistake{slowFailoverMistake(i)}
	}
	return nil
}

// lacksTimeout reports whether a silence has held a request for too long, or for as long as it could.
func lacksTimeout(i *Impact, o *Options) bool {
	if i.longestHeld == nil {
		return false
	}
	const pollSlack = 500 * time.Millisecond
	waited := i.longestHeld.end - i.longestHeld.start
	heldToEnd := i.longestHeld.end >= i.fault.undoing-pollSlack && waited >= i.fault.For/2
	tooLong := i.Waited >= seconds(o.hangLimit()) || (o.MaxOutage > 0 && waited > o.MaxOutage)
	return tooLong || (heldToEnd && i.Failover == nil)
}

// withAdvice appends an SDK's advice, which may be empty, to a fix.
func withAdvice(fix, advice string) string { return strings.TrimSpace(fix + " " + advice) }

func noTimeoutMistake(i *Impact) Mistake {
	held := i.longestHeld
	waited := (held.end - held.start).Truncate(time.Second)
	const fix = "Set a timeout of a few seconds, and then fall back to another Region."
	return Mistake{
		ID:    "no-timeout",
		Title: fmt.Sprintf("A request to a silent Region has no timeout within %v", waited),
		Evidence: fmt.Sprintf("At %.2f s, %s went to %s, and waited %.2f s for a response.",
			held.start.Seconds(), held.operation, held.region, i.Waited),
		Fix: withAdvice(fix, adviceFor(held.sdk).timeout),
	}
}

// noFailoverMistake names the form of outage that the program does not handle, if it handles others.
func (r *Report) noFailoverMistake(i *Impact) Mistake {
	region, form := impaired(i.fault.Fault), formOf(i.fault.Fault)
	m := Mistake{
		ID:    "no-failover",
		Title: fmt.Sprintf("No other Region was tried for %s while %s was down", i.Operation, region),
		Evidence: fmt.Sprintf("At %.2f s, during `%s`, %s failed and was sent nowhere else.",
			i.Begin, i.Fault, i.Operation),
		Fix: "Fall back to a replica in another Region after an error, a closed connection or a timeout.",
	}
	sameOperation := func(other *Impact) bool { return other.Operation == i.Operation }
	sameForm := func(other *Impact) bool {
		return sameOperation(other) && isOutage(other.fault.Fault) && formOf(other.fault.Fault) == form
	}
	switch {
	case r.failsOver(sameForm): // so this outage was only too short for it
		return slowFailoverMistake(i)
	case !r.failsOver(sameOperation):
		return m
	case i.fault.Mode == rules.ModeRefuse:
		m.ID, m.Title = "no-failover-on-closed-connection", "A closed connection does not lead to a failover"
		m.Fix = withAdvice("Fall back after connection errors too.", adviceFor(i.firstFailure.sdk).closedConnection)
	case i.firstFailure.err == noResponse:
		m.ID, m.Title = "no-failover-on-timeout", "A timeout does not lead to a failover"
		m.Fix = "Limit the retries, and fall back after a timeout too."
	}
	return m
}

func slowFailoverMistake(i *Impact) Mistake {
	return Mistake{
		ID:    "slow-failover",
		Title: "The failover from " + impaired(i.fault.Fault) + " is too slow",
		Evidence: fmt.Sprintf("At %.2f s, during `%s`, %s went %.2f s without a success.",
			i.Begin, i.Fault, i.Operation, i.Gap),
		Fix: withAdvice("Use fewer retries and a shorter timeout before you fall back.",
			adviceFor(i.firstFailure.sdk).timeout),
	}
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
	return i.movedOn() && r.failure.reason == exitCode && !r.failsOver(otherOutage)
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

// stoppedWrite returns an outage that has stopped a write to several Regions, or nil.
func (r *Report) stoppedWrite() *Impact {
	i := r.worst(func(i *Impact) bool {
		return isOutage(i.fault.Fault) && isWrite(i.Operation) && i.abandoned > 0 && i.Failover == nil
	}, compareGaps)
	if i == nil || !r.needsEveryRegion(i) {
		return nil
	}
	return i
}

const everyRegionID = "write-needs-every-region"

func everyRegionMistake(i *Impact) Mistake {
	return Mistake{
		ID:    everyRegionID,
		Title: "A write needs every Region",
		Evidence: fmt.Sprintf("The program encrypts in several Regions while all work. At %.2f s, %s failed in %s.",
			i.firstFailure.start.Seconds(), i.Operation, impaired(i.fault.Fault)),
		Fix: "Encrypt in one Region with a multi-Region key, whose replicas can all decrypt, " +
			"and fall back to a replica when that Region is down.",
	}
}

// retryQuota is the number of retries that a standard SDK client can have pending, at the highest cost per retry.
const retryQuota = 35

// retryMistakes diagnoses a transient fault after which the program has abandoned requests.
func (r *Report) retryMistakes(i *Impact) []Mistake {
	if !isTransient(i.fault.Fault) || i.abandoned == 0 || i.Failover != nil {
		return nil
	}
	failure := i.lastAbandoned
	m := Mistake{Evidence: fmt.Sprintf("At %.2f s, %s in %s got %s, and was not sent again.",
		failure.start.Seconds(), failure.operation, failure.region, failure.err)}
	retriedInRun := 0
	for _, other := range r.Faults {
		retriedInRun += other.retried
	}
	rule := rules.Rule{Attempts: i.fault.Attempts}
	switch {
	case rule.SparesRetries() && failure.invocation != 0 && retriedInRun >= retryQuota:
		m.ID, m.Title = "retry-quota", "The SDK stopped retrying, probably because its retry quota was empty"
		m.Fix = "Limit the concurrent requests of a client, or retry in the application. " +
			"`attempts fair` spares the quota."
	case i.retried == 0:
		m.ID, m.Title = "no-retry", "A transient error was not retried by the SDK, or in another Region"
		m.Fix = withAdvice("Leave the SDK's retries on, or retry throttling and 5xx errors with backoff.",
			adviceFor(failure.sdk).retry)
	case !rule.SparesRetries():
		m.ID, m.Title = "retries-exhausted", "The errors outlasted the retries, and no other Region was tried"
		m.Fix = "Retry for longer, with backoff, or fall back to a replica in another Region."
	default:
		return nil
	}
	return []Mistake{m}
}
