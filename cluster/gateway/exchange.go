package gateway

import (
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// An exchange is one API request and its outcome. It is parsed once, for routing, the fault rules,
// the recorder, the request log and the interceptor.
type exchange struct {
	rules.Request
	w            http.ResponseWriter
	r            *http.Request
	start        time.Time
	op           *kmsapi.Operation // nil unless the request names a KMS operation
	forSTS       bool              // the request is signed for STS
	signedRegion string            // unverified; empty if the request is not signed
	pool         *pool             // nil until the request is routed
	pinned       string            // the only node that may serve the request, if its path names one
	via          inject.Via        // set if a forwarded service makes the request

	outcome   rules.Response
	staleRule string // ID of the stale-read rule that fired, if any
	logged    bool
}

func newExchange(w http.ResponseWriter, r *http.Request, id string, body []byte) *exchange {
	scope := sigv4.ScopeOf(r)
	x := &exchange{
		Request: rules.Request{
			AccessKey: scope.AccessKey,
			RequestID: id,
			Body:      body,
		},
		w:            w,
		r:            r,
		start:        time.Now(),
		forSTS:       scope.Service == sts.Service,
		signedRegion: scope.Region,
	}
	x.ReadHeaders(r.Header)
	_, name, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	if op, ok := kmsapi.Lookup(name); ok && !x.forSTS {
		x.op, x.Operation = op, op.Name
		x.Fields = rules.ParseFields(body)
	}
	return x
}

func (e *exchange) readOnly() bool { return e.op != nil && e.op.ReadOnly() }

// retryable reports whether the request may safely reach two nodes, because it is read-only or the
// Region can deduplicate it. A retried STS request at worst creates an unused session.
func (e *exchange) retryable() bool { return e.readOnly() || e.InvocationID != "" || e.forSTS }

// fail builds an error response that originates in the gateway.
func (e *exchange) fail(apiErr *kmsapi.Error) response {
	return errorResponse(e.w, e.RequestID, apiErr)
}

// setOutcome notes the response that the client gets.
func (e *exchange) setOutcome(resp response) {
	e.outcome.Status, e.outcome.Body = resp.Status, resp.Body
	e.outcome.Authenticated = resp.Header.Get(awsjson.AccountHeader) != ""
	if resp.Status >= http.StatusBadRequest {
		e.outcome.Error = kmsapi.ParseError(resp.Status, resp.Body)
	}
}
