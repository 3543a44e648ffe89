// Package inject carries the gateway's instructions for one request to a node: an injected fault, the
// earlier state from which to serve a stale read, the AWS service that makes the request, or a write's ticket.
//
// A directive travels as additional values of the internal request ID header. Every release of the
// gateway overwrites that header, and a node reads it only on its authenticated internal port, so a
// client cannot send a directive. Otherwise any client could use a key that has been disabled.
package inject

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// DryRunPath is the URL path of a request with Directive.DryRun. It differs from the API's path so
// that a node that does not know directives rejects the request instead of executing it.
const DryRunPath = "/internal/dry-run"

// CallerHeader holds the caller's ARN in the response to a dry run.
const CallerHeader = "X-Meridian-Caller"

// StartMarker is a pagination marker that selects the start of any list. The gateway returns it with
// an injected empty first page. It cannot remove the marker from the next request, which is signed.
const StartMarker = "meridian-start-of-list"

// Effects that a node knows.
const (
	// LostResponse makes a node ignore the SDK invocation ID. The SDK's retry is then a new request,
	// as at AWS, while the request ID still deduplicates Meridian's own retries.
	LostResponse = "lost-response"
	// StaleRead marks a response from an earlier state.
	StaleRead = "stale-read"
)

// Via identifies the AWS service that makes a request for a caller. A node does not check the signature
// of such a request.
type Via struct {
	Service   string // the first label of the service's host name, such as "s3"; empty for a client
	AsService bool   // the service acts as its own principal, in the caller's account
}

// A Directive tells a node how to treat a request. The zero value serves it normally.
type Directive struct {
	// Effect is the name of the fault for the audit record.
	Effect string `json:"-"`
	// DryRun makes the node authenticate the request without executing it. If Code is set, the node
	// audits the request as failed with that error.
	DryRun        bool   `json:"-"`
	Code, Message string `json:"-"`
	Status        int    `json:"-"`
	// Authenticate makes the node verify a KMS or STS signature for any Region that could be started
	// on demand, and respond with an empty 200 or the error. Only a gateway in the node's own process
	// sets it.
	Authenticate bool `json:"-"`
	Via          Via  `json:"-"`
	// Ticket lets the leader refuse a write that the gateway has given up, once a later one has overtaken it.
	Ticket string `json:"-"`
	// Nonce is set if request IDs can repeat. It is the same in all of the gateway's attempts of one write.
	Nonce string `json:"-"`

	// At most one of the remaining fields is set. If the selected state is out of reach or does not
	// change the response, the node serves the request normally.

	// Probe returns the request's possible stale responses, as a JSON array of stale.Alternative,
	// instead of executing it.
	Probe bool `json:"probe,omitempty"`
	// Before selects the state just before the log record with this sequence number.
	Before uint64 `json:"before,omitempty"`
	// Lag selects the state as of this long ago, or else the oldest state that is within reach.
	Lag time.Duration `json:"lag,omitempty"`
}

// stalePrefix starts the header value that holds Probe, Before and Lag.
const stalePrefix = "stale-query="

// Header encodes d, the gateway's instructions to a node for one request, as the values of the request ID
// header: requestID, then a URL query with the injected fault and authentication fields, then JSON with the
// stale-read fields. The last two are omitted if unused.
//
// The order and encoding are frozen, because a gateway and a node can be of different releases: a node
// that did not recognize d.Probe, which only asks for the possible stale responses, would execute the
// request.
func (d Directive) Header(requestID string) []string {
	values := []string{requestID}
	if d.Effect != "" || d.DryRun || d.Authenticate || d.Via.Service != "" || d.Ticket != "" || d.Nonce != "" {
		v := url.Values{"effect": {d.Effect}} // the fault's name, for the audit log
		// In a dry run, the node does not execute the request, and audits it as failed with this error, if any.
		// The presence of "code" signals a dry run, even if it is empty.
		if d.DryRun {
			v.Set("code", d.Code)
			v.Set("message", d.Message)
		}
		if d.Status != 0 {
			v.Set("status", strconv.Itoa(d.Status))
		}
		if d.Authenticate { // the node only verifies the request's signature
			v.Set("authenticate", "")
		}
		if d.Via.Service != "" { // another AWS service sends the request, for the caller or as itself
			v.Set("via", d.Via.Service)
			v.Set("as-service", strconv.FormatBool(d.Via.AsService))
		}
		if d.Ticket != "" {
			v.Set("ticket", d.Ticket)
		}
		if d.Nonce != "" {
			v.Set("nonce", d.Nonce)
		}
		values = append(values, v.Encode())
	}
	readsPastState := d.Before != 0 || d.Lag != 0 // selected by log position or by age
	if d.Probe || readsPastState {
		query, _ := json.Marshal(d) // encodes only Probe, Before and Lag, and cannot fail
		values = append(values, stalePrefix+string(query))
	}
	return values
}

type contextKey struct{}

// Accept returns r with the directive in its context, if header, the values of r's request ID
// header, includes one. Call it only for requests from the gateway or another node.
func Accept(r *http.Request, header []string) *http.Request {
	if len(header) < 2 {
		return r
	}
	var d Directive
	for _, value := range header[1:] { // malformed parts are ignored, like those of a later release
		if query, ok := strings.CutPrefix(value, stalePrefix); ok {
			_ = json.Unmarshal([]byte(query), &d)
			continue
		}
		v, _ := url.ParseQuery(value)
		d.Effect = v.Get("effect")
		d.DryRun = v.Has("code")
		d.Code, d.Message = v.Get("code"), v.Get("message")
		d.Status, _ = strconv.Atoi(v.Get("status"))
		d.Authenticate = v.Has("authenticate")
		d.Via = Via{Service: v.Get("via"), AsService: v.Get("as-service") == "true"}
		d.Ticket = v.Get("ticket")
		d.Nonce = v.Get("nonce")
	}
	r = r.WithContext(context.WithValue(r.Context(), contextKey{}, d))
	if d.DryRun && r.URL.Path == DryRunPath {
		r.URL = &url.URL{Path: "/", RawQuery: r.URL.RawQuery}
	}
	return r
}

// From returns the directive that Accept stored in ctx, or the zero value.
func From(ctx context.Context) Directive {
	d, _ := ctx.Value(contextKey{}).(Directive)
	return d
}
