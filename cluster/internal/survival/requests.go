package survival

import (
	"context"
	"hash/maphash"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/controlapi"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
)

const (
	// maxRequests bounds the requests of one run, at 32 bytes each.
	maxRequests = 20_000_000
	// pollInterval lets the request log keep up with 100,000 requests per second.
	pollInterval = 50 * time.Millisecond
	pollTimeout  = 10 * time.Second
	// noResponse is the error of a request whose connection closed, or whose client gave up.
	noResponse = "no response"
)

// A request is one attempt. Its times are relative to the program's first request.
type request struct {
	start, end time.Duration
	invocation uint64 // hash of the ID that an SDK's retries share; 0 if there is none
	*outcome
}

// An outcome is shared by all requests that differ only in their times.
type outcome struct {
	region, operation, key string
	err                    string // empty on success
	injected               bool   // a fault rule made up the error
}

// A tracker collects the program's requests from the gateway's request log.
type tracker struct {
	calls func(context.Context, rules.Filter) (controlapi.Calls, error)
	began chan struct{} // closed at the first request
	zero  time.Time     // arrival of the first request; valid once began is closed
	home  string        // Region of the first request; likewise

	mu       sync.Mutex
	last     uint64 // sequence number in the log
	requests []request
	missed   uint64 // requests that the log had dropped, or that exceed maxRequests
	outcomes map[outcome]*outcome
	seed     maphash.Seed
}

// newTracker returns a tracker that ignores the requests that the log already has.
func newTracker(ctx context.Context, api *controlapi.Client) (*tracker, error) {
	log, err := api.Calls(ctx, rules.Filter{})
	return &tracker{
		calls:    api.Calls,
		began:    make(chan struct{}),
		last:     log.Last,
		outcomes: map[outcome]*outcome{},
		seed:     maphash.MakeSeed(),
	}, err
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
	log, err := t.calls(ctx, rules.Filter{After: t.last})
	if err != nil {
		return err
	}
	t.missed += log.Dropped
	for _, c := range log.Calls {
		t.last = c.Seq
		if !strings.HasPrefix(c.InvocationID, chaos.LoadPrefix) {
			t.add(c)
		}
	}
	return nil
}

// add records an entry of the gateway's request log, or counts it as missed after maxRequests. The first
// entry sets the origin of all times and the program's home Region, and closes t.began. The caller holds
// t.mu.
func (t *tracker) add(c rules.Call) {
	if len(t.requests) == maxRequests {
		t.missed++
		return
	}
	if t.requests == nil {
		t.zero, t.home = c.Time, c.Region
		close(t.began)
	}
	o := outcome{region: c.Region, operation: c.Operation, key: c.KeyID, err: c.Error}
	if c.Status == 0 {
		o.err = noResponse
	} else if o.err == "" && c.Status != http.StatusOK {
		o.err = http.StatusText(c.Status)
	}
	// c.Injected is the kind of fault that was applied to the request. A mere delay does not cause an error.
	o.injected = o.err != "" && c.Injected != "" && c.Injected != rules.Latency
	// Equal outcomes share one value, which keeps each request small.
	if t.outcomes[o] == nil {
		t.outcomes[o] = &o
	}
	r := request{start: max(c.Time.Sub(t.zero), 0), outcome: t.outcomes[o]}
	r.end = r.start + time.Duration(c.LatencyMs*float64(time.Millisecond))
	if c.InvocationID != "" { // an SDK sends the same ID with all retries of a call; a hash of it is smaller
		r.invocation = maphash.String(t.seed, c.InvocationID)
	}
	t.requests = append(t.requests, r)
}

// sorted returns the requests so far, in order of arrival.
func (t *tracker) sorted() []request {
	t.mu.Lock()
	defer t.mu.Unlock()
	slices.SortStableFunc(t.requests, func(a, b request) int { return int(a.start - b.start) })
	return slices.Clone(t.requests)
}

// failing reports whether the latest request has failed.
func (t *tracker) failing() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.requests) > 0 && t.requests[len(t.requests)-1].err != ""
}
