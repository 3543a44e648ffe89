package survival

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	// maxRequests bounds the requests of one run, at 56 bytes each.
	maxRequests = 20_000_000
	// pollInterval lets the request log keep up with 100,000 requests per second.
	pollInterval = 50 * time.Millisecond
	pollTimeout  = 10 * time.Second
	// maxSDKBackoff is the longest pause before a retry in AWS's SDKs. After attempt n, it is at most 2^n seconds.
	maxSDKBackoff = 20 * time.Second
	// noResponse is the error of a request whose connection closed, or whose client gave up.
	noResponse = "no response"
)

// A request is one attempt. Its times are relative to the program's first request.
type request struct {
	start, end time.Duration
	invocation uint64 // hash of the ID that an SDK's retries share; 0 if there is none
	*outcome

	// The analysis sets these.
	cause     *injection // the fault that best explains the outcome; may be nil
	next      *request   // the retry or failover of a failed request; nil if its call was given up
	evidence  evidence   // for the cause
	continues bool       // it is the next of another request
	failed    bool       // part of an outage of the operation, unlike a rejection that the program may expect

	held    bool // by a silence; end is then the last time at which the client was seen waiting
	waiting bool // still held at the latest poll
}

// retriedBySDK reports whether the next request has the same invocation ID.
func (r *request) retriedBySDK() bool {
	return r.next != nil && r.invocation != 0 && r.next.invocation == r.invocation
}

// An outcome is shared by all requests that differ only in their times.
type outcome struct {
	region, operation, key, sdk string
	deniedBy                    string       // see rules.Call
	err                         string       // empty on success
	effect                      rules.Effect // of the fault rule that hit the request, if any
	maxAttempts                 int          // that the SDK allows itself; 0 if it does not say
	unavailable                 bool         // the error says nothing about the request, so a retry may succeed
	retryable                   bool         // throttling, a server error or no response; a rule can inject others
}

// rejected reports whether a Region has examined the request, and responded with an error.
func (o *outcome) rejected() bool { return o.err != "" && !o.unavailable }

func outcomeOf(c rules.Call) outcome {
	o := outcome{
		region:      c.Region,
		operation:   c.Operation,
		key:         cmp.Or(c.KeyID, c.ImpliedKey),
		sdk:         c.SDK,
		deniedBy:    c.DeniedBy,
		err:         c.Error,
		effect:      c.Injected,
		maxAttempts: c.MaxAttempts,
	}
	if c.Status == 0 {
		o.err = noResponse
	} else if o.err == "" && c.Status != http.StatusOK {
		o.err = http.StatusText(c.Status)
	}
	injected := c.Injected == rules.Error || c.Injected == rules.Outage
	if o.err == kmsapi.DryRunOperationException && !injected { // the request would have succeeded
		o.err = ""
	}
	throttled := o.err == kmsapi.ThrottlingException
	o.retryable = throttled || c.Status == 0 || c.Status >= http.StatusInternalServerError
	o.unavailable = injected || o.retryable
	return o
}

// A tracker collects the program's requests from the gateway's request log.
type tracker struct {
	calls          func(context.Context, rules.Filter) (controlapi.Calls, error)
	began          chan struct{} // closed at the first request
	firstRequestAt time.Time     // valid once began is closed
	firstRegion    string        // likewise

	mu          sync.Mutex
	last        uint64             // sequence number in the log
	polled      time.Time          // before the latest successful poll
	requests    []request          // in the order of the log
	waiting     map[uint64]int     // by sequence number, the indexes of the requests that are still held
	missed      uint64             // requests that the log had dropped, or that exceed maxRequests
	unavailable map[string]bool    // the operations that have not succeeded since a Region was unavailable for them
	maxWorkRank map[string]int     // by Region; see presence
	away        map[string]bool    // likewise
	chosen      map[string]bool    // the Regions that the program has used other than in a failover
	backoffs    map[uint64]backoff // by invocation
	outcomes    map[outcome]*outcome
	seed        maphash.Seed
}

// A backoff is the pause of a call that has failed, and that its SDK may retry.
type backoff struct {
	attempts int
	end      time.Duration // at the latest
}

// newTracker returns a tracker that ignores the log's entries up to the sequence number after.
func newTracker(calls func(context.Context, rules.Filter) (controlapi.Calls, error), after uint64) *tracker {
	return &tracker{
		calls:       calls,
		began:       make(chan struct{}),
		last:        after,
		waiting:     map[uint64]int{},
		unavailable: map[string]bool{},
		maxWorkRank: map[string]int{},
		away:        map[string]bool{},
		chosen:      map[string]bool{},
		backoffs:    map[uint64]backoff{},
		outcomes:    map[outcome]*outcome{},
		seed:        maphash.MakeSeed(),
	}
}

// follow polls the log until ctx is done.
func (t *tracker) follow(ctx context.Context) {
	for ctx.Err() == nil {
		_ = t.poll(ctx) // the next poll catches up
		sleepUntil(ctx, time.Now().Add(pollInterval))
	}
}

func (t *tracker) poll(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	now := time.Now()
	log, err := t.calls(ctx, rules.Filter{After: t.last})
	if err != nil {
		return err
	}
	t.polled = now
	t.missed += log.Dropped
	for _, c := range log.Calls {
		t.last = c.Seq
		if !strings.HasPrefix(c.InvocationID, chaos.LoadPrefix) {
			_, held := slices.BinarySearch(log.Held, c.Seq)
			t.add(c, held)
		}
	}
	// The log has a held request from its arrival on, so only polling shows how long its client waits.
	for seq, i := range t.waiting {
		r := &t.requests[i]
		_, r.waiting = slices.BinarySearch(log.Held, seq)
		if r.waiting {
			r.end = max(r.end, now.Sub(t.firstRequestAt))
		} else {
			delete(t.waiting, seq)
		}
	}
	return nil
}

// add records an entry of the gateway's request log, or counts it as missed after maxRequests. The first
// entry sets the origin of all times and the program's home Region, and closes t.began. The caller holds
// t.mu.
func (t *tracker) add(c rules.Call, held bool) {
	if len(t.requests) == maxRequests {
		t.missed++
		return
	}
	if t.requests == nil {
		t.firstRequestAt, t.firstRegion = c.Time, c.Region
		close(t.began)
	}
	// Equal outcomes share one value, which keeps each request small.
	o := outcomeOf(c)
	if t.outcomes[o] == nil {
		t.outcomes[o] = &o
	}
	if o.operation != rules.STS { // the log has none of its successes
		t.notePresence(o)
	}
	r := request{start: max(c.Time.Sub(t.firstRequestAt), 0), outcome: t.outcomes[o], held: held}
	r.end = r.start + time.Duration(c.LatencyMs*float64(time.Millisecond))
	if c.InvocationID != "" { // an SDK sends the same ID with all retries of a call; a hash of it is smaller
		r.invocation = maphash.String(t.seed, c.InvocationID)
		t.noteAttempt(&r)
	}
	if held {
		t.waiting[c.Seq] = len(t.requests)
	}
	t.requests = append(t.requests, r)
}

// noteAttempt begins or ends the backoff of a request's call. The caller holds t.mu.
func (t *tracker) noteAttempt(r *request) {
	attempts := t.backoffs[r.invocation].attempts + 1
	delete(t.backoffs, r.invocation)
	if r.retryable && attempts != r.maxAttempts {
		pause := min(time.Second<<min(attempts, 5), maxSDKBackoff)
		t.backoffs[r.invocation] = backoff{attempts, r.end + pause + margin}
	}
}

// notePresence updates what the tracker knows of the program's use of a Region. The caller holds t.mu.
func (t *tracker) notePresence(o outcome) {
	if o.unavailable {
		t.unavailable[o.operation] = true
	} else if o.err == "" {
		delete(t.unavailable, o.operation)
	}
	if len(t.away) == 0 {
		t.chosen[o.region] = true
	}
	t.maxWorkRank[o.region] = max(t.maxWorkRank[o.region], workRank(o.operation))
	if workRank(o.operation) == t.maxWorkRank[o.region] {
		delete(t.away, o.region)
		if o.unavailable {
			t.away[o.region] = true
		}
	}
}

// count returns the number of requests so far.
func (t *tracker) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.requests)
}

// since returns the requests after the first n, and the time up to which they are complete.
func (t *tracker) since(n int) (_ []request, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.requests[n:]), t.polled.Sub(t.firstRequestAt)
}

// A presence describes how the program uses a Region.
type presence struct {
	maxWorkRank int  // of its requests there; those of a lower [workRank] may be probes
	away        bool // the Region was unavailable for the latest such request
	expected    bool // it is likely to send requests there now
}

func (t *tracker) presenceIn(region string) presence {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := presence{maxWorkRank: t.maxWorkRank[region], away: t.away[region]}
	inFailover := p.maxWorkRank > 0 && len(t.away) > 0
	p.expected = !p.away && (t.chosen[region] || inFailover)
	return p
}

// failing reports whether an operation has not succeeded since a Region was unavailable for it.
func (t *tracker) failing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.unavailable) > 0
}

// mayRetry reports whether an SDK may still be about to retry a call, as of the latest poll.
func (t *tracker) mayRetry() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.polled.Sub(t.firstRequestAt)
	maps.DeleteFunc(t.backoffs, func(_ uint64, b backoff) bool { return b.end < now })
	return len(t.backoffs) > 0
}
