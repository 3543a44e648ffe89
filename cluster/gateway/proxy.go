package gateway

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/internal/hangup"
	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/ticket"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// retryCutoff is the age after which a request goes to no further node, because its client is about to time out.
const retryCutoff = 25 * time.Second

// errClientLeft ends a write whose client may since have sent another.
var errClientLeft = errors.New("the client has disconnected")

// response is a fully buffered response. Buffering lets the gateway retry on another node if one
// fails partway through its response. The headers are already set on the ResponseWriter. A zero
// Status means that the client disconnected.
type response forward.Response

// write sends the response to the client, or aborts the connection if Status is zero.
func (r response) write(w http.ResponseWriter) {
	if r.Status == 0 {
		panic(http.ErrAbortHandler) // returning normally would send an empty 200 response
	}
	w.WriteHeader(r.Status)
	_, _ = w.Write(r.Body) // a write fails only if the client has disconnected
}

// errorResponse builds a KMS error response that originates in the gateway, with id as its
// request ID.
func errorResponse(w http.ResponseWriter, id string, apiErr *kmsapi.Error) response {
	w.Header().Set("Content-Type", awsjson.ContentType)
	w.Header().Set(awsjson.RequestIDHeader, id)
	return response{Status: apiErr.StatusCode(), Header: w.Header(), Body: apiErr.Body()}
}

// proxy forwards a request to a ready node of its Region, and fails over to another node when a retry is safe.
// directive tells the node which faults to inject. The response is built in w's header. It is zero
// if the client has disconnected.
//
// Each iteration picks a node that has not been tried, and makes one attempt. It starts over after waiting for
// either of two things: a ready node, for up to readyWait in total, or the end of a reset of the cluster.
func (g *Gateway) proxy(w http.ResponseWriter, e *exchange, directive inject.Directive) response {
	r, p := e.r, e.pool
	p.requestArrived.Broadcast() // the nodes of an idle Region are probed less often; return to the normal rate
	start := time.Now()
	directive.Via = e.via // the AWS service that makes the request for its caller, if any
	isWrite := e.op != nil && !e.readOnly() && !directive.Probe
	sticky := g.stickyInterval(r) // for how long successive requests prefer the same node
	var tried []*backend
	var probeRequested bool
	var lastUnready response // the last "not ready" response from a node
	var undecided *backend   // a node that has received this write, and may yet execute it
	for {
		becameReady := p.nodeReady.Wait() // subscribe before pick, to avoid a lost wakeup
		b := e.pick(p, tried, sticky, g.avoidsDegraded(e))
		if b == nil {
			// Wait for a ready node. Meanwhile, let another request have this one's slot in the concurrency limit.
			httpserver.ReleaseSlot(r.Context())
			if !probeRequested { // once, because a node can pass its probe and still reject requests
				probeRequested = true
				p.probeNow.Broadcast()
			}
			select {
			case <-becameReady:
				tried = nil // a node that failed earlier may have recovered
				continue
			case <-time.After(g.timing.readyWait - time.Since(start)):
				return noReadyNodeResponse(w, e.RequestID, p.region, lastUnready)
			case <-g.stopping: // no probe will find a ready node, and the wait would delay the shutdown
				return noReadyNodeResponse(w, e.RequestID, p.region, lastUnready)
			case <-r.Context().Done():
				return response{}
			}
		}

		// The gate holds requests while the cluster is reset or seeded. It may have closed while this request
		// was delayed or waited for a node.
		scope, entered := g.enterGate(e)
		if !entered {
			if apiErr := g.awaitGate(r.Context(), e); apiErr != nil {
				return errorResponse(w, e.RequestID, apiErr)
			}
			p = cmp.Or(g.pool(p.region), p) // the reset may have replaced the pool
			start, tried = time.Now(), nil
			continue
		}

		// A reset repeats fixed request IDs, and a Region takes a repeated ID for a retry.
		if isWrite && directive.Nonce == "" && g.fixedIDs.Load() {
			directive.Nonce = rand.Text()
		}

		tried = append(tried, b)
		var abandon func() bool
		if e.retryable() && e.pinned == "" {
			abandon = g.abandonIfSilent(p, b, tried, start)
		}
		resp := response{Header: w.Header()}
		outcome, err := func() (outcome string, err error) {
			defer g.gate.LeaveOutside(scope)
			if isWrite {
				httpserver.ReleaseSlot(r.Context()) // Begin may wait
				t := p.tickets.Begin(&ticket.Client{
					Arrived: e.start,
					Closed:  func() bool { return r.Context().Err() != nil },
					Socket:  hangup.FromContext(r.Context()),
				})
				directive.Ticket = t.String()
				if directive.Ticket == "" {
					return unsent, errClientLeft
				}
				defer func() { p.endAttempt(t, outcome == responded && resp.Status < http.StatusInternalServerError) }()
			}
			return g.attempt(e, b, abandon, directive, &resp)
		}()
		if errors.Is(err, errClientLeft) {
			return response{}
		}
		g.metrics.attempts.WithLabelValues(b.name, outcome).Inc()
		if outcome == responded {
			return resp.unlessUndecided(w, e.RequestID, undecided)
		}
		if outcome == unknown && isWrite {
			undecided = b
		}

		if outcome == unsent && resp.Status != 0 { // the node responded that it is not ready
			lastUnready = response{Status: resp.Status, Header: resp.Header.Clone(), Body: bytes.Clone(resp.Body)}
		}
		clear(resp.Header) // it is w's header, which the next attempt reuses
		if r.Context().Err() != nil {
			return response{}
		}
		g.log.Warn("request to node failed", "node", b.name, "err", err, "outcome", outcome)
		switch {
		case e.pinned != "" && outcome == unsent && isTimeout(err) && time.Since(start) < g.timeoutOf(e):
			// A paused node does not complete the handshake of a new connection. Wait as long as on an existing one.
		case e.pinned != "":
			return pinnedFailure(w, e, outcome, lastUnready)
		case outcome == unsent: // the node did not execute the request, so a retry is safe
			p.setReady(b, false) // until its next successful readiness probe
		case !e.retryable(): // the node may have executed it, and the Region could not recognize a retry
			return errorResponse(w, e.RequestID, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Node %s did not respond; it is unknown whether the request was executed.", b.name))
		case time.Since(start) >= retryCutoff:
			return errorResponse(w, e.RequestID, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Node %s did not finish the request in time; it is unknown whether the request was executed.",
				b.name))
		case errors.Is(err, syscall.ETIMEDOUT): // TCP has given up one connection; a new one may reach the same node
			tried = tried[:len(tried)-1]
		}
	}
}

// unlessUndecided returns r, unless it rejects a write that the node unanswered, if not nil, may yet execute.
// A Region deduplicates only the writes that it has accepted, and a ticket stops that node's copy only if the
// rejection came from a leader that knows tickets. The client must not be told that the write had no effect.
func (r response) unlessUndecided(w http.ResponseWriter, requestID string, undecided *backend) response {
	rejected := r.Status >= http.StatusBadRequest && r.Status < http.StatusInternalServerError
	if undecided == nil || !rejected {
		return r
	}
	clear(r.Header)
	return errorResponse(w, requestID, kmsapi.Errorf(kmsapi.KMSInternalException,
		"Node %s did not respond, and another rejected the request; it is unknown whether it will be executed.",
		undecided.name))
}

// abandonIfSilent returns the condition on which a retryable request, which began at start, stops waiting for
// node b: the node is silent, and another can take the request. A silent node has failed its readiness probe and
// responds to nothing, whereas a busy one still responds to probes or to other requests.
//
// A node that is cut off from its leader counts as silent once the request has outlasted an election. As long as the
// leader's heartbeats reach that node, it would wait for the response to a forwarded write.
func (g *Gateway) abandonIfSilent(p *pool, b *backend, tried []*backend, start time.Time) func() bool {
	return func() bool {
		silent := !b.ready.Load() && !b.respondedWithin(g.timing.probeTimeout)
		cutOff := !b.ready.Load() && b.degraded.Load() && time.Since(start) >= g.timing.readyWait
		return (silent || cutOff) && time.Since(start) < retryCutoff && p.hasAlternative(tried, g.timing.probeTimeout)
	}
}

// noReadyNodeResponse returns the response to a request that no node was ready to serve. That is lastUnready,
// the error of a node, if there is one.
func noReadyNodeResponse(w http.ResponseWriter, requestID, regionName string, lastUnready response) response {
	if lastUnready.Status != 0 {
		maps.Copy(w.Header(), lastUnready.Header)
		return lastUnready
	}
	const format = "No node in %s is ready to serve requests."
	return errorResponse(w, requestID, kmsapi.Errorf(kmsapi.KMSInternalException, format, regionName))
}

// stickyInterval returns for how long one node of a host receives all of that host's requests.
func (g *Gateway) stickyInterval(r *http.Request) time.Duration {
	switch {
	case g.rotateNodes.Load() || r.Header.Get(awsjson.ConsistencyHeader) != "":
		return 0 // rotate on every request, so that clients can observe stale reads
	case g.pinsNode():
		return math.MaxInt64
	}
	return g.timing.stickyInterval
}

// attempt forwards a request to one node and returns the outcome. The outcome is unsent only if no byte
// was written, or if the node responded that it is not ready; in that case resp holds the node's error.
// The caller must have entered g.gate, which keeps requests and resets apart.
// If abandon is not nil, it can end the wait for the response early.
func (g *Gateway) attempt(
	e *exchange, b *backend, abandon func() bool, directive inject.Directive, resp *response,
) (outcome string, err error) {
	r := e.r
	ctx, span := trace.Start(r.Context(), "pass to node")
	span.SetString("meridian.node", b.name)
	defer func() { span.End(err) }()
	if r.URL.Path == "" || r.URL.Path[0] != '/' {
		return unsent, errors.New("the request target is not an absolute path")
	}
	// One header carries the directive and the request ID, by which the Region recognizes a retry at another node.
	extraHeader := http.Header{forward.RequestIDHeader: directive.Header(e.RequestID)}
	if span.Recording() {
		trace.Inject(ctx, extraHeader)
	}
	if !e.readOnly() {
		// A write waits for the Raft log. Meanwhile, let another request have its slot in the concurrency limit.
		httpserver.ReleaseSlot(ctx)
	}
	timeout := g.timeoutOf(e)
	// A request to a busy node keeps its place in that node's queues. A retry would start again at their end.
	renewal := forward.Renewal{
		Until:   time.Now().Add(g.timing.keygenTimeout), // the longest that a node takes
		Alive:   func() bool { return b.respondedWithin(g.timing.attemptTimeout / 2) },
		Abandon: abandon,
	}
	sent, err := b.conns.ExchangeRenewing(ctx, timeout, renewal, r, e.Body, extraHeader, (*forward.Response)(resp))
	switch {
	case !sent:
		return unsent, err
	case err != nil:
		return unknown, err
	case resp.Header[region.HeaderUnready] != nil:
		return unsent, errors.New("the node has lost contact with its Region's leader")
	}
	b.noteResponse()
	return responded, nil
}

// timeoutOf returns how long a node may take to respond to a request.
func (g *Gateway) timeoutOf(e *exchange) time.Duration {
	if region.MayTakeLong(e.Operation, e.Body) { // such as generating an RSA key
		return g.timing.keygenTimeout
	}
	return g.timing.attemptTimeout
}

func isTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return ok && netErr.Timeout()
}

// queryNodes sends the request to the ready nodes of pools, until one responds. The directive must prevent
// the request's execution. ask does not wait for a node to become ready, and returns a zero Status if
// none responds.
func (g *Gateway) queryNodes(e *exchange, directive inject.Directive, timeout time.Duration, pools ...*pool) response {
	r := e.r
	directive.Via = e.via
	if directive.DryRun {
		r = r.WithContext(r.Context())
		r.URL = &url.URL{Path: inject.DryRunPath, RawQuery: r.URL.RawQuery}
	}
	extraHeader := http.Header{forward.RequestIDHeader: directive.Header(e.RequestID)}
	for _, p := range pools {
		var tried []*backend
		for b := p.pick(nil, 0); b != nil; b = p.pick(tried, 0) {
			resp := forward.Response{Header: http.Header{}}
			if _, err := b.conns.Exchange(r.Context(), timeout, r, e.Body, extraHeader, &resp); err == nil {
				return response(resp)
			}
			tried = append(tried, b)
		}
	}
	return response{}
}
