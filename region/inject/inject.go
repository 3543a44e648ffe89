// Package inject carries the front door's fault injection directives to a node.
//
// A directive travels as the second value of the internal request ID header. Every release of the
// front door overwrites that header, and a node reads it only on its authenticated internal port,
// so a client cannot send a directive. Nodes of older releases ignore the second value.
package inject

import (
	"context"
	"net/http"
	"net/url"
)

// DryRunPath is the URL path of a request with Directive.DryRun. It differs from the API's path so
// that a node that does not know directives rejects the request instead of executing it.
const DryRunPath = "/internal/dry-run"

// LostResponse is the effect under which a node ignores the SDK invocation ID. The SDK's retry is
// then a new request, as at AWS, while the request ID still deduplicates Meridian's own retries.
const LostResponse = "lost-response"

// A Directive tells a node about the fault that is injected into a request.
type Directive struct {
	// Effect is the name of the fault for the audit record. It is empty for a dry run that only
	// identifies the caller, which is not audited.
	Effect string
	// DryRun makes the node authenticate the request and fail it with Code and Message.
	DryRun        bool
	Code, Message string
}

// String encodes d as a header value.
func (d Directive) String() string {
	v := url.Values{"effect": {d.Effect}}
	if d.DryRun {
		v["code"], v["message"] = []string{d.Code}, []string{d.Message}
	}
	return v.Encode()
}

type contextKey struct{}

// Accept returns r with the directive in its context, if values, the values of r's request ID
// header, include one. Call it only for requests from the front door or another node.
func Accept(r *http.Request, values []string) *http.Request {
	if len(values) < 2 {
		return r
	}
	v, err := url.ParseQuery(values[1])
	if err != nil {
		return r
	}
	d := Directive{Effect: v.Get("effect"), DryRun: v.Has("code"), Code: v.Get("code"), Message: v.Get("message")}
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
