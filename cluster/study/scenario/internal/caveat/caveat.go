// Package caveat lets the backend sim tell the scenario runner where real nodes may have responded differently.
//
// One step can send several requests. As in net/http/httptrace, a Trace therefore travels in the step's context.
package caveat

import (
	"context"
	"slices"
)

// A Kind is a reason why real nodes may respond differently.
type Kind int

const (
	// Lease marks a failed read that a real node would serve under its read lease.
	Lease Kind = iota
	// Staleness marks a read at a node without a leader, which on real nodes may be on the other side of a time limit.
	Staleness
	// Election marks a step that names a leader which real nodes may not have elected yet.
	Election
	// CatchUp marks a read at a node that on real nodes may not have found its leader again.
	CatchUp
	// Expiry marks a step during a fault that on real nodes may have expired.
	Expiry
	// Handshake marks a request to a Region that on real nodes may still be connecting to a peer.
	Handshake
	// LateWrite marks a failed write that real nodes may apply.
	LateWrite
	// Queued marks a failed request that a paused node may execute when it resumes.
	Queued
)

// A Trace collects what the backend reports during one step. It is not safe for concurrent use.
type Trace struct {
	Kinds    []Kind // without duplicates
	Requests []Request
}

// A Request is one that the step has sent.
type Request struct {
	Region, Operation string
	// Text has the request's body and the response's, and thus the IDs of the keys involved.
	Text     string
	Failed   bool   // with a server-side error
	Rejected bool   // with any other error
	Code     string // of the error, if any
}

type traceKey struct{}

// WithTrace returns a context whose reports go to t.
func WithTrace(ctx context.Context, t *Trace) context.Context {
	return context.WithValue(ctx, traceKey{}, t)
}

// From returns the context's Trace, or nil.
func From(ctx context.Context) *Trace {
	t, _ := ctx.Value(traceKey{}).(*Trace)
	return t
}

// Report adds k to the context's Trace, if it has one.
func Report(ctx context.Context, k Kind) {
	if t := From(ctx); t != nil && !slices.Contains(t.Kinds, k) {
		t.Kinds = append(t.Kinds, k)
	}
}

// Record adds r to the context's Trace, if it has one.
func Record(ctx context.Context, r Request) {
	if t := From(ctx); t != nil {
		t.Requests = append(t.Requests, r)
	}
}
