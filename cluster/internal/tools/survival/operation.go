package survival

import (
	"cmp"
	"slices"
	"sort"
	"time"
)

// busyPause is the longest pause after a failed request that always counts as part of the reaction to it.
const busyPause = time.Second

// An operation is the program's requests of one KMS operation to all Regions, in order of arrival.
type operation []*request

// A reaction is how the program has handled one fault.
type reaction struct {
	gap      time.Duration // the longest
	failover *Failover

	firstFailure, lastFailure *request
	longestHeld               *request
	retried                   int      // the failures that were retried
	abandoned                 int      // the failures that neither a retry nor a failover has followed
	lastAbandoned             *request // of those
}

// reactions analyzes the operation, and returns the reaction to each fault that has affected it.
func (op operation) reactions() map[*injection]*reaction {
	op.markFailures()
	retriedAt := op.retries()
	reactions := map[*injection]*reaction{}
	for _, r := range op {
		if r.cause != nil && reactions[r.cause] == nil {
			reactions[r.cause] = new(reaction)
		}
	}
	// Walk backwards, to know the next request and the next one to a different Region than that.
	var next, nextElsewhere *request
	for _, r := range slices.Backward(op) {
		if next != nil && next.region != r.region {
			nextElsewhere = next
		}
		if r.failed && r.cause != nil {
			_, retried := retriedAt[r]
			if r.invocation == 0 { // then any request may be a retry
				retried = follows(next, r)
			}
			reactions[r.cause].addFailure(r, retried, follows(nextElsewhere, r))
		}
		next = r
	}
	for f, r := range reactions {
		r.failover = op.failover(f, r)
	}
	op.chargeGaps(op.gaps(retriedAt), reactions)
	return reactions
}

// follows reports whether a later request, which may be nil, is soon enough to be a reaction to a failed one.
func follows(later, failed *request) bool { return later != nil && later.start <= failed.end+busyPause }

// addFailure counts a failed request. It is called in reverse order of arrival.
func (r *reaction) addFailure(failure *request, retried, failedOver bool) {
	r.firstFailure = failure
	r.lastFailure = latest(r.lastFailure, failure)
	if failure.held && (r.longestHeld == nil || failure.end-failure.start >= r.longestHeld.end-r.longestHeld.start) {
		r.longestHeld = failure
	}
	if retried {
		r.retried++
	} else if !failedOver {
		r.abandoned++
		r.lastAbandoned = latest(r.lastAbandoned, failure)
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

// retries returns, for each failed request that its SDK has retried, the arrival of the retry.
func (op operation) retries() map[*request]time.Duration {
	retriedAt := map[*request]time.Duration{}
	unretried := map[uint64]*request{} // by invocation
	for _, r := range op {
		if previous := unretried[r.invocation]; previous != nil {
			retriedAt[previous] = r.start
			delete(unretried, r.invocation)
		}
		if r.failed && r.invocation != 0 {
			unretried[r.invocation] = r
		}
	}
	return retriedAt
}

// failover returns the first success in another Region after the fault's first failure, or else the first attempt
// there. It returns nil if there is neither.
func (op operation) failover(f *injection, r *reaction) (found *Failover) {
	region := impaired(f.Fault)
	if region == "" || r.firstFailure == nil {
		return nil
	}
	until := max(f.end, r.lastFailure.end) + busyPause
	if isSilence(f.Fault) { // its end closes the connections, which is not what the program had to react to
		until = f.undoing
	}
	since := r.firstFailure.start
	first := sort.Search(len(op), func(i int) bool { return op[i].start >= since })
	for _, other := range op[first:] {
		if other.start > until {
			break
		}
		if other.region == region {
			continue
		}
		attempt := &Failover{Region: other.region, Succeeded: !other.failed, Seconds: seconds(other.end - since)}
		if attempt.Succeeded {
			return attempt
		}
		found = cmp.Or(found, attempt)
	}
	return found
}

// gaps returns the outages of the operation, in order: the periods in which the program was trying it, but no
// Region served it. They are the busy periods, cut at each response that is not a failure.
//
// For example, requests that fail from 4 s to 9 s, and one that succeeds at 9.1 s, give a gap of 5.1 seconds. If
// the last request is instead sent at 60 s, the program was idle in between, and the gap is 5 seconds.
func (op operation) gaps(retriedAt map[*request]time.Duration) (gaps []span) {
	var served []time.Duration
	for _, r := range op {
		if !r.failed {
			served = append(served, r.end)
		}
	}
	slices.Sort(served)
	for _, busy := range op.busyPeriods(retriedAt) {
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
func (op operation) busyPeriods(retriedAt map[*request]time.Duration) (periods []span) {
	var last *request // the request that has ended last
	for _, r := range op {
		if last == nil || (r.start > periods[len(periods)-1].to && !triesAgain(last, r)) {
			periods = append(periods, span{from: r.start})
		}
		current := &periods[len(periods)-1]
		current.to = max(current.to, r.end, retriedAt[r])
		last = latest(last, r)
	}
	return periods
}

// triesAgain reports whether the pause between two requests is part of an outage, as opposed to idle time. It is
// if the first request has failed, and the second follows at once or shows that the same fault still matters.
func triesAgain(previous, r *request) bool {
	if !previous.failed {
		return false
	}
	f := previous.cause
	failsAlike := f != nil && r.failed && r.cause == f
	failsOver := f != nil && isOutage(f.Fault) && r.region != previous.region && r.start <= f.end
	return follows(r, previous) || failsAlike || failsOver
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
			reaction := reactions[r.cause]
			reaction.gap = max(reaction.gap, gaps[i].overlap(r.cause.span()))
			if witnesses[i] == nil || likelierCause(r, witnesses[i], gaps[i]) {
				witnesses[i] = r
			}
		}
	}
	for i, witness := range witnesses {
		if witness != nil {
			reaction := reactions[witness.cause]
			reaction.gap = max(reaction.gap, gaps[i].length())
		}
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
