package survival

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

const (
	// busyPause is the longest pause after a failed request that always counts as part of an outage.
	busyPause = time.Second
	// maxBackoff is the longest pause before a failover, or before a retry without an invocation ID.
	maxBackoff = 5 * time.Second
)

// An operation is the program's requests of one KMS operation to all Regions, in order of arrival.
type operation []*request

// A reaction is how the program has handled one fault.
type reaction struct {
	gap      span // the longest
	failover *Failover

	firstFailure, lastFailure *request
	longestHeld               *request
	retried                   int      // the failures that were retried in the same Region
	givenUp                   int      // the failures that neither a retry nor a failover has followed
	lastGivenUp               *request // of those
}

// reactions analyzes the operation, and returns the reaction to each fault that has affected it.
func (op operation) reactions() map[*injection]*reaction {
	op.markFailures()
	op.linkRetries()
	op.linkUnmarked()
	reactions := map[*injection]*reaction{}
	for _, r := range op {
		if r.cause == nil {
			continue
		}
		if reactions[r.cause] == nil {
			reactions[r.cause] = new(reaction)
		}
		if r.failed {
			reactions[r.cause].addFailure(r)
		}
	}
	op.chargeGaps(op.gaps(), reactions)
	return reactions
}

// addFailure counts a failed request. It is called in order of arrival.
func (r *reaction) addFailure(failure *request) {
	r.firstFailure = cmp.Or(r.firstFailure, failure)
	r.lastFailure = latest(r.lastFailure, failure)
	if failure.held && (r.longestHeld == nil || failure.end-failure.start > r.longestHeld.end-r.longestHeld.start) {
		r.longestHeld = failure
	}
	switch next := failure.next; {
	case next == nil:
		r.givenUp++
		r.lastGivenUp = latest(r.lastGivenUp, failure)
	case next.region == failure.region:
		r.retried++
	case isSilence(failure.cause.Fault) && next.start > failure.cause.undoing:
		// The end of a silence closes the connections, which is not what the program had to react to.
	case r.failover == nil || (!r.failover.Succeeded && !next.failed):
		r.failover = &Failover{next.region, !next.failed, seconds(next.end - r.firstFailure.start)}
	}
}

// markFailures decides which requests have failed. A program may expect a rejection, such as NotFoundException,
// so that counts in only two cases: it ends a failover, or a fault has changed a key that used to work.
func (op operation) markFailures() {
	type inRegion struct{ region, value string }
	rejections := map[inRegion]bool{}
	for _, r := range op {
		if r.rejected() {
			rejections[inRegion{r.region, r.err}] = true
		}
	}
	keyWorked := map[inRegion]bool{}
	var open *request // the latest request for which a Region was unavailable, until the operation is served
	for _, r := range op {
		switch {
		case r.err == "":
			keyWorked[inRegion{r.region, r.key}] = true
			open = nil
		case r.unavailable:
			r.failed = true
			open = r
		case open != nil && r.region != open.region && !rejections[inRegion{open.region, r.err}]:
			r.failed, r.cause = true, open.cause
		case r.cause != nil && changesKeys(r.cause.Fault) && keyWorked[inRegion{r.region, r.key}]:
			r.failed = true
		default:
			open = nil
		}
	}
}

// linkRetries links each failed request to its SDK's retry, which has the same invocation ID.
func (op operation) linkRetries() {
	unretried := map[uint64]*request{} // by invocation
	for _, r := range op {
		if previous := unretried[r.invocation]; previous != nil {
			previous.next, r.continues = r, true
			delete(unretried, r.invocation)
		}
		if r.failed && r.invocation != 0 {
			unretried[r.invocation] = r
		}
	}
}

// linkUnmarked links the other failed requests to failovers, and to retries without an invocation ID. Nothing marks
// those, so a request is taken to continue the latest failure that it can, and only that one.
func (op operation) linkUnmarked() {
	finished := func(r *request) time.Duration {
		if r.failed { // the gateway may notice a timeout only after the client has reacted to it
			return max(r.start, r.end-margin)
		}
		return r.end
	}
	failures := slices.DeleteFunc(slices.Clone(op), func(r *request) bool { return !r.failed || r.next != nil })
	slices.SortStableFunc(failures, func(a, b *request) int { return cmp.Compare(finished(a), finished(b)) })
	concurrent := false
	for i := 1; i < len(op); i++ {
		concurrent = concurrent || op[i].start < finished(op[i-1])
	}
	var open operation // a stack of the failures that nothing has continued yet
	for _, r := range op {
		for len(failures) > 0 && finished(failures[0]) < r.start {
			open, failures = append(open, failures[0]), failures[1:]
		}
		if top := len(open) - 1; top >= 0 && !r.continues && canContinue(open[top], r) {
			open[top].next, r.continues = r, true
			open = open[:top]
		}
		if !concurrent { // a program that makes one call at a time has dropped the earlier ones
			open = nil
		}
	}
}

// canContinue reports whether r can be the failover or the unmarked retry of a failed request.
func canContinue(failure, r *request) bool {
	soon := r.start <= failure.end+maxBackoff
	if r.region == failure.region {
		return soon && failure.invocation == 0 && failure.unavailable
	}
	if f := failure.cause; f != nil && isOutage(f.Fault) {
		return r.region != impaired(f.Fault) && (soon || r.start <= f.end)
	}
	return soon
}

// gaps returns the outages of the operation, in order: the periods in which the program was trying it, but no
// Region served it. They are the busy periods, cut at each response that is not a failure.
//
// For example, requests that fail from 4 s to 9 s, and one that succeeds at 9.1 s, give a gap of 5.1 seconds. If
// the last request is instead sent at 60 s, the program was idle in between, and the gap is 5 seconds.
func (op operation) gaps() (gaps []span) {
	var served []time.Duration
	for _, r := range op {
		if !r.failed {
			served = append(served, r.end)
		}
	}
	slices.Sort(served)
	for _, busy := range op.busyPeriods() {
		for len(served) > 0 && served[0] <= busy.to {
			gaps = append(gaps, span{busy.from, served[0]})
			busy.from, served = served[0], served[1:]
		}
		if busy.length() > 0 {
			gaps = append(gaps, busy)
		}
	}
	return gaps
}

// busyPeriods returns the periods in which a request is in flight, or the program is about to try again.
func (op operation) busyPeriods() (periods []span) {
	var last *request // the request that has ended last
	for _, r := range op {
		if last == nil || (r.start > periods[len(periods)-1].to && !triesAgain(last, r)) {
			periods = append(periods, span{from: r.start})
		}
		current := &periods[len(periods)-1]
		current.to = max(current.to, r.end)
		if r.retriedBySDK() || (r.next != nil && r.next.region != r.region) {
			current.to = max(current.to, r.next.start)
		}
		last = latest(last, r)
	}
	return periods
}

// triesAgain reports whether the pause between two requests is part of an outage, as opposed to idle time.
func triesAgain(previous, r *request) bool {
	failsAlike := r.failed && r.cause != nil && r.cause == previous.cause
	return previous.failed && (r.start <= previous.end+busyPause || failsAlike)
}

// chargeGaps sets the gap of each reaction. Several faults can have affected the requests of one gap. Its whole
// length goes to the likeliest cause, and each other fault gets only the time that it shares with the gap.
func (op operation) chargeGaps(gaps []span, reactions map[*injection]*reaction) {
	witnesses := make([]*request, len(gaps)) // for each gap, a request with the likeliest cause
	for _, r := range op {
		if r.cause == nil {
			continue
		}
		first := sort.Search(len(gaps), func(i int) bool { return gaps[i].to >= r.start })
		for i := first; i < len(gaps) && gaps[i].from <= r.end; i++ {
			onlyTouches := gaps[i].overlap(span{r.start, r.end}) == 0 && r.end > r.start
			if onlyTouches {
				continue
			}
			reactions[r.cause].charge(gaps[i].intersect(r.cause.span()))
			if witnesses[i] == nil || likelierCause(r, witnesses[i], gaps[i]) {
				witnesses[i] = r
			}
		}
	}
	for i, witness := range witnesses {
		if witness != nil {
			reactions[witness.cause].charge(gaps[i])
		}
	}
}

func (r *reaction) charge(gap span) {
	if gap.length() > r.gap.length() {
		r.gap = gap
	}
}

// likelierCause reports whether the cause of request a explains a gap better than that of b.
func likelierCause(a, b *request, gap span) bool {
	if a.cause == b.cause {
		return a.failed
	}
	return cmp.Or(
		compareBools(a.failed, b.failed),
		compareBools(isOutage(a.cause.Fault), isOutage(b.cause.Fault)),
		cmp.Compare(gap.overlap(a.cause.span()), gap.overlap(b.cause.span())),
	) > 0
}
