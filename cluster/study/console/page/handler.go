package page

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/plain"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

const (
	// MaxBody is the maximum size of a console request body, in bytes.
	MaxBody = 64 << 10
	// maxHistory is the number of status snapshots and health samples retained, about an hour's
	// worth.
	maxHistory = 3600
)

// Cluster is the backend that the page displays and controls: a real cluster or a virtual-time
// simulation. The handler opens it anew for each request.
type Cluster interface {
	world.Backend
	// Progress returns the progress messages that the cluster has logged since it was opened.
	Progress() []string

	RegionTime() int64 // the cluster's adjustable clock, in Unix milliseconds
	Status(context.Context) (view.Status, error)
	// Serves returns a Region's current Encrypt latency, or the reason why the Region cannot serve
	// clients.
	Serves(ctx context.Context, region string) (time.Duration, error)
	// Events returns the recent events and rejected requests of all Regions. The history keeps
	// growing while clients poll.
	Events() (*History, error)

	// Keys returns each Region's state of all keys, and Key its state of one key. Both read at the
	// Region time atMillis, or now if it is 0.
	Keys(ctx context.Context, atMillis int64) (view.Keys, error)
	Key(
		ctx context.Context, account, id string, atMillis int64,
	) (states []adminapi.KeyState, silent []string, err error)

	// Try sends a signed KMS request like an ordinary client. Records passes audit log records to
	// show until show returns an error; given a request ID, it may skip the others, and waits for new ones.
	// Explain evaluates whether a principal is authorized for a request.
	Try(context.Context, *Try) (*Exchange, error)
	Records(ctx context.Context, request string, show func(*audit.Record) error) error
	Explain(ctx context.Context, region string, q adminapi.Question) (adminapi.ExplainResponse, error)

	// Offers lists the built-in scenarios. OpenBackend returns a backend for a scenario, or the reason why it cannot
	// start now.
	Offers() ([]lesson.Offer, error)
	OpenBackend(s *scenario.Scenario) (world.Backend, error)
}

// A FaultRecorder is a Cluster that knows when its faults began and ended. For other clusters, the
// page dates a fault when it first sees it.
type FaultRecorder interface {
	// RecordFaults adds the faults that history lacks. It returns s without the outages that they explain.
	RecordFaults(ctx context.Context, history *History, s view.Status) view.Status
	// PastFaults returns the history of faults, unless their Region times are unknown.
	PastFaults(ctx context.Context) (faults []PastFault, known bool)
}

// BadRequestError reports a malformed or unsupported console request.
type BadRequestError string

// Error implements error.
func (e BadRequestError) Error() string { return string(e) }

// ErrorBody returns the response for an error of [Handler.Handle]. It has the code of a KMS request that was rejected.
func ErrorBody(err error) map[string]string {
	body := map[string]string{"error": err.Error()}
	apiErr, ok := errors.AsType[*adminapi.APIError](err)
	if ok && apiErr.Code != kmsapi.KMSInternalException { // after which the request may have taken effect
		body["code"] = apiErr.Code
	}
	return body
}

// Handler implements the console's API independently of the transport, and runs scenarios on the
// cluster.
type Handler struct {
	*Updates
	Lessons *lesson.Player

	lock       sync.Locker
	open       func() (Cluster, error)
	health     *Feed      // Health samples
	snapshots  *Snapshots // earlier cluster statuses
	lastStatus atomic.Pointer[view.Status]
	// eventsRequestedAt is when a client last asked for the history, which costs a pass over all Regions' logs.
	eventsRequestedAt atomic.Pointer[time.Time]
	draftMu           sync.Mutex // held while a scenario from the editor runs
}

// New returns a Handler that works until ctx is canceled. For each request, the handler calls open
// and holds lock until the request completes.
func New(ctx context.Context, lock sync.Locker, open func() (Cluster, error)) *Handler {
	h := &Handler{Lessons: lesson.NewPlayer(lock), lock: lock, open: open}
	h.Reset()
	part := func(name string, every time.Duration, fn func(context.Context, Cluster) (any, error)) *Part {
		return &Part{Name: name, Interval: every, Fetch: func(ctx context.Context) (any, error) {
			return withCluster(h, func(c Cluster) (any, error) { return fn(ctx, c) })
		}}
	}
	h.Updates = &Updates{ctx, []*Part{
		part("status", 500*time.Millisecond, h.status),
		part("keys", time.Second, func(ctx context.Context, c Cluster) (any, error) { return c.Keys(ctx, 0) }),
		part("events", 300*time.Millisecond, func(_ context.Context, c Cluster) (any, error) {
			h.eventsRequestedAt.Store(new(time.Now()))
			history, err := c.Events()
			if err != nil {
				return nil, err
			}
			return history.Feed, nil
		}),
		part("pulse", time.Second, h.probeHealth),
		{Name: "lesson", Interval: 300 * time.Millisecond, Fetch: func(context.Context) (any, error) {
			return h.Lessons.State(), nil
		}},
	}}
	return h
}

// Next is [Updates.Next]. Only the map shows a lesson's pages, and only it takes all parts, so other views do not
// keep an abandoned lesson from timing out.
func (h *Handler) Next(ctx context.Context, marks url.Values) map[string]Update {
	if !marks.Has("part") {
		h.Lessons.Watch()
	}
	return h.Updates.Next(ctx, marks)
}

// Reset discards the status and health history. Call it when open starts to return a different
// cluster.
func (h *Handler) Reset() {
	h.health, h.snapshots = newFeed(maxHistory), NewSnapshots(maxHistory)
	h.lastStatus.Store(nil)
}

// withCluster opens the cluster and calls fn while holding the handler's lock.
func withCluster[T any](h *Handler, fn func(Cluster) (T, error)) (result T, err error) {
	h.lock.Lock()
	defer h.lock.Unlock()
	c, err := h.open()
	if err != nil {
		return result, err
	}
	return fn(c)
}

// Handle serves one console API request. The name is the URL path relative to the console's prefix. The
// result is the response body. The first group of routes controls guided scenarios (lessons) and the
// editor; the others query or change the cluster.
func (h *Handler) Handle(ctx context.Context, name string, q url.Values, body io.Reader) (any, error) {
	switch name {
	case "play": // start a built-in scenario as a lesson
		s, err := scenario.Find(q.Get("name"))
		if err != nil {
			return nil, err
		}
		return nil, h.Play(s)
	case "scenario": // run the editor's text
		return h.runDraft(ctx, body)
	case "copy": // write the user's actions as a scenario or as commands
		return h.copySession(ctx, body)
	case "next": // advance the lesson to the page "part", by default the next one
		defer h.Expire() // drops the cached state, so that the next poll shows the change
		part, err := strconv.Atoi(q.Get("part"))
		if err != nil {
			part = h.Lessons.State().PartIndex + 1
		}
		h.Lessons.Next(part)
		return nil, nil
	case "leave":
		defer h.Expire()
		h.Lessons.Leave()
		return nil, nil
	}
	return withCluster(h, func(c Cluster) (any, error) {
		at, _ := strconv.ParseInt(q.Get("at"), 10, 64) // Unix milliseconds; absent or invalid means now
		switch name {
		case "key": // one key's state in every Region
			ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
			defer cancel()
			states, unreachable, err := c.Key(ctx, q.Get("account"), q.Get("id"), at)
			return keyOf(states, unreachable), err
		case "moment": // the cluster's state at a given time
			return h.stateAt(ctx, c, at)
		case "observe": // the current state, for a copy of the session
			request, err := decodeBody[struct{ Keys []string }](body)
			if err != nil {
				return nil, err
			}
			return observe(ctx, c, request.Keys)
		case "act": // change the cluster, for example by injecting a fault
			return h.act(ctx, c, body)
		case "try": // send a KMS request
			t, err := decodeBody[Try](body)
			if err != nil {
				return nil, err
			}
			return c.Try(ctx, &t)
		case "calls": // audit records
			return records(ctx, c, q)
		case "why": // explain an authorization decision
			query, err := decodeBody[AccessQuery](body)
			if err != nil {
				return nil, err
			}
			return c.Explain(ctx, query.Region, query.Question)
		case "lessons": // list the built-in scenarios
			return c.Offers()
		}
		return nil, BadRequestError("Unknown console route " + name + ".")
	})
}

// decodeBody decodes a JSON request body.
func decodeBody[T any](body io.Reader) (v T, err error) {
	err = json.NewDecoder(body).Decode(&v)
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		const text = "The console accepts at most %d KiB. Run a longer scenario with `meridian scenario run FILE`."
		return v, BadRequestError(fmt.Sprintf(text, tooLarge.Limit>>10))
	}
	if err != nil {
		return v, BadRequestError(fmt.Sprintf("Invalid request body: %v.", err))
	}
	return v, nil
}

// Play starts a scenario, replacing any that is running.
func (h *Handler) Play(s *scenario.Scenario) error {
	defer h.Expire()
	return h.Lessons.Play(h.ctx, s, func() (world.Backend, error) {
		return withCluster(h, func(c Cluster) (world.Backend, error) { return c.OpenBackend(s) })
	})
}

// status returns the state of nodes, links and pending replication for the page's map, and records
// it in the history.
func (h *Handler) status(ctx context.Context, c Cluster) (any, error) {
	polledAt := c.RegionTime() // so that the status is at least as new as its time
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	s.Diagnosis = s.Advice()
	now := mapStatus{s, map[string]string{}}
	for _, r := range s.Regions {
		now.Places[r.Region] = plain.Place(r.Region)
	}
	if requestedAt := h.eventsRequestedAt.Load(); requestedAt != nil && time.Since(*requestedAt) < fetchTimeout {
		recordOutages(ctx, c, s, polledAt)
	}
	h.lastStatus.Store(&s)
	h.snapshots.Add(polledAt, now)
	return now, nil
}

// recordOutages adds the outages that have begun or ended to the history.
func recordOutages(ctx context.Context, c Cluster, s view.Status, atMillis int64) {
	history, err := c.Events()
	if err != nil {
		return // the part "events" reports it
	}
	if recorder, ok := c.(FaultRecorder); ok {
		s = recorder.RecordFaults(ctx, history, s)
	}
	history.Changed(atMillis, &s)
}
