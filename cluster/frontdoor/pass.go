package frontdoor

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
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

// invocationHeader names a call of a client across its attempts: by it a Region recognises a repetition.
const invocationHeader = "Amz-Sdk-Invocation-Id"

// answer is the complete response to a caller. It is sent only when a node's whole answer is there, because half of one could not be
// taken back. Without a status there is no response: the caller left. The ResponseWriter has its header already.
type answer forward.Answer

// write sends the answer.
func (a answer) write(w http.ResponseWriter) {
	if a.Status == 0 {
		panic(http.ErrAbortHandler) // else the server would answer 200
	}
	w.WriteHeader(a.Status)
	_, _ = w.Write(a.Body) // an error means that the caller left
}

// refusal is an answer in the front door's own name to the call with that id.
func refusal(w http.ResponseWriter, id string, fault *kmsapi.Fault) answer {
	body, _ := json.Marshal(struct { // two texts always have a form in JSON
		Type    string `json:"__type"`
		Message string `json:"message"`
	}{fault.Code, fault.Message})
	w.Header().Set("Content-Type", awsjson.ContentType)
	w.Header().Set(awsjson.RequestIDHeader, id)
	return answer{Status: fault.StatusCode(), Header: w.Header(), Body: body}
}

// pass sends a call to a node that is ready. Where a node fails, another one gets the call if that is safe; where none
// is ready, it waits a little for one.
func (d *Door) pass(w http.ResponseWriter, r *http.Request, p *pool, id string, body []byte) answer {
	began := time.Now()
	named := http.Header{forward.RequestIDHeader: {id}} // by it the Region recognises a call that it gets through two nodes
	turn := d.tempo.turn
	if d.mixed.Load() || r.Header.Get(awsjson.ConsistencyHeader) != "" {
		turn = 0
	}
	var tried []*backend
	var unready answer // of the last node that did nothing with the call
	for {
		changed := p.watch()
		b := p.pick(tried, turn)
		if b == nil {
			httpserver.Waits(r.Context())
			select {
			case <-changed:
				tried = nil // a node that failed may be back
				continue
			case <-time.After(d.tempo.search - time.Since(began)):
				if unready.Status != 0 {
					maps.Copy(w.Header(), unready.Header)
					return unready
				}
				return refusal(w, id, kmsapi.Errorf(kmsapi.KMSInternalException, "No node of %s takes calls now.", p.region))
			case <-r.Context().Done():
				return answer{}
			}
		}
		tried = append(tried, b)
		a := answer{Header: w.Header(), Body: httpserver.Room(w)}
		outcome, err := d.attempt(r, b, body, named, &a)
		d.counts.attempts.WithLabelValues(b.name, outcome).Inc()
		if outcome == answered {
			return a
		}
		if outcome == unsent && a.Status != 0 {
			unready = answer{Status: a.Status, Header: a.Header.Clone(), Body: bytes.Clone(a.Body)}
		}
		clear(a.Header)
		if r.Context().Err() != nil {
			return answer{}
		}
		d.log.Warn("node failed a call", "node", b.name, "err", err, "outcome", outcome)
		switch {
		case outcome == unsent:
			p.setReady(b, false) // until it is asked again
		case !repeatable(r):
			return refusal(w, id, kmsapi.Errorf(kmsapi.KMSInternalException,
				"Node %s did not answer; whether it carried out the request is unknown.", b.name))
		}
	}
}

// repeatable says whether a call may reach two nodes: it changes nothing, or the Region recognises a repetition.
func repeatable(r *http.Request) bool {
	if r.Header.Get(invocationHeader) != "" || sigv4.ScopeService(r) == sts.Service { // STS may make two sessions: the client uses only one
		return true
	}
	op, ok := kmsapi.Lookup(operation(r))
	return ok && op.ReadOnly()
}

// operation is the operation that a call names; empty: none.
func operation(r *http.Request) string {
	_, name, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	return name
}

// attempt sends a call to one node, and says how that ended. It is unsent only if no byte of the call can have left, or the
// node says that it did nothing with it; then its answer says why.
func (d *Door) attempt(r *http.Request, b *backend, body []byte, more http.Header, a *answer) (outcome string, err error) {
	ctx, span := trace.Start(r.Context(), "pass to node")
	span.Text("meridian.node", b.name)
	defer func() { span.End(err) }()
	if r.URL.Path == "" || r.URL.Path[0] != '/' {
		return unsent, errors.New("the target of the request is not a path")
	}
	if span.Recording() {
		trace.Depart(ctx, more)
	}
	if op, ok := kmsapi.Lookup(operation(r)); !ok || !op.ReadOnly() {
		httpserver.Waits(ctx)
	}
	limit := d.tempo.attempt
	if region.MayTakeLong(operation(r), body) {
		limit = d.tempo.long
	}
	sent, err := b.conns.Exchange(ctx, limit, r, body, more, (*forward.Answer)(a))
	switch {
	case !sent:
		return unsent, err
	case err != nil:
		return unknown, err
	case a.Header[region.HeaderUnready] != nil:
		return unsent, errors.New("the node does not hear its Region's leader")
	}
	return answered, nil
}
