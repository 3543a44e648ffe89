package frontdoor

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
	"github.com/meridian-kms/meridian/replication/trace"
)

// invocationHeader carries an ID that AWS SDKs keep constant across retries. Regions use it to
// deduplicate requests.
const invocationHeader = "Amz-Sdk-Invocation-Id"

// response is a fully buffered response. Buffering lets the front door retry on another node if one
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

// errorResponse builds a KMS error response that originates in the front door, with id as its
// request ID.
func errorResponse(w http.ResponseWriter, id string, apiErr *kmsapi.Error) response {
	body, _ := json.Marshal(struct { // marshaling two strings cannot fail
		Type    string `json:"__type"`
		Message string `json:"message"`
	}{apiErr.Code, apiErr.Message})
	w.Header().Set("Content-Type", awsjson.ContentType)
	w.Header().Set(awsjson.RequestIDHeader, id)
	return response{Status: apiErr.StatusCode(), Header: w.Header(), Body: body}
}

// proxy forwards a request to a ready node, and fails over to another node when a retry is safe. If
// no node is ready, it waits briefly for one. directives instruct the node to inject a fault; see
// package inject.
func (d *Door) proxy(w http.ResponseWriter, r *http.Request, p *pool, id string, body []byte, directives ...string) response {
	p.requested.Broadcast()
	start := time.Now()
	extraHeader := http.Header{forward.RequestIDHeader: append([]string{id}, directives...)} // the ID lets the Region recognize a retry through another node
	sticky := d.timing.sticky
	if d.rotateNodes.Load() || r.Header.Get(awsjson.ConsistencyHeader) != "" {
		sticky = 0
	} else if d.pinsNode() {
		sticky = math.MaxInt64
	}
	var tried []*backend
	var unready response // the last "not ready" response, returned if no other node succeeds
	for {
		changed := p.nodeReady.Wait() // before pick, to avoid a lost wakeup
		b := p.pick(tried, sticky)
		if b == nil {
			httpserver.ReleaseSlot(r.Context())
			select {
			case <-changed:
				tried = nil // a node that failed earlier may have recovered
				continue
			case <-time.After(d.timing.readyWait - time.Since(start)):
				if unready.Status != 0 {
					maps.Copy(w.Header(), unready.Header)
					return unready
				}
				return errorResponse(w, id, kmsapi.Errorf(kmsapi.KMSInternalException, "No node in %s is ready to serve requests.", p.region))
			case <-r.Context().Done():
				return response{}
			}
		}
		tried = append(tried, b)
		resp := response{Header: w.Header(), Body: httpserver.ResponseBuffer(w)}
		outcome, err := d.attempt(r, b, body, extraHeader, &resp)
		d.metrics.attempts.WithLabelValues(b.name, outcome).Inc()
		if outcome == answered {
			return resp
		}
		if outcome == unsent && resp.Status != 0 {
			unready = response{Status: resp.Status, Header: resp.Header.Clone(), Body: bytes.Clone(resp.Body)}
		}
		clear(resp.Header)
		if r.Context().Err() != nil {
			return response{}
		}
		d.log.Warn("request to node failed", "node", b.name, "err", err, "outcome", outcome)
		switch {
		case outcome == unsent:
			p.setReady(b, false) // until its next successful readiness probe
		case !retryable(r):
			return errorResponse(w, id, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Node %s did not respond; it is unknown whether the request was executed.", b.name))
		}
	}
}

// retryable reports whether a request may safely reach two nodes, because it is read-only or the
// Region can deduplicate it.
func retryable(r *http.Request) bool {
	if r.Header.Get(invocationHeader) != "" || sigv4.ScopeService(r) == sts.Service { // a retried STS request at worst creates an unused session
		return true
	}
	op, ok := kmsapi.Lookup(operation(r))
	return ok && op.ReadOnly()
}

// operation returns the operation name from the X-Amz-Target header, or "".
func operation(r *http.Request) string {
	_, name, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	return name
}

// attempt forwards a request to one node and returns the outcome. The outcome is unsent only if no
// byte was written, or if the node responded that it is not ready; in that case resp holds the
// node's error.
func (d *Door) attempt(r *http.Request, b *backend, body []byte, extraHeader http.Header, resp *response) (outcome string, err error) {
	ctx, span := trace.Start(r.Context(), "pass to node")
	span.SetString("meridian.node", b.name)
	defer func() { span.End(err) }()
	if r.URL.Path == "" || r.URL.Path[0] != '/' {
		return unsent, errors.New("the request target is not an absolute path")
	}
	if span.Recording() {
		trace.Inject(ctx, extraHeader)
	}
	if op, ok := kmsapi.Lookup(operation(r)); !ok || !op.ReadOnly() {
		httpserver.ReleaseSlot(ctx)
	}
	limit := d.timing.attemptTimeout
	if region.MayTakeLong(operation(r), body) {
		limit = d.timing.keygenTimeout
	}
	sent, err := b.conns.Exchange(ctx, limit, r, body, extraHeader, (*forward.Response)(resp))
	switch {
	case !sent:
		return unsent, err
	case err != nil:
		return unknown, err
	case resp.Header[region.HeaderUnready] != nil:
		return unsent, errors.New("the node has lost contact with its Region's leader")
	}
	return answered, nil
}
