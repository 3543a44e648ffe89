// Package stale lets a node serve a request from the state at an earlier position of its event log.
//
// A node keeps a [Journal], a bounded undo log of its latest records. Undoing records on top of a
// snapshot reconstructs an earlier state at a cost that is independent of the log's length.
//
// The front door (the gateway that routes requests to Regions) selects the state with a [Query]. A
// node accepts a query only on the front door's authenticated connection, in a header that the
// front door always overwrites. Otherwise any client could use a key that has been disabled.
package stale

import (
	"context"
	"encoding/json"
	"strings"
	"time"
)

// PositionHeader marks a stale response. Its value is the sequence number of the last log record
// that the response reflects.
const PositionHeader = "X-Meridian-Stale-Position"

// directivePrefix distinguishes a Query from the other fault injection directives that the front
// door sends to nodes.
const directivePrefix = "stale-query="

// Effect is the fault name that marks a stale response as injected.
const Effect = "stale-read"

// A Query selects an earlier state for one request. Exactly one field is set. If the state is out
// of reach or does not change the response, the node serves the request normally.
type Query struct {
	// Probe returns the request's Alternatives as a JSON array instead of executing it.
	Probe bool `json:"probe,omitempty"`
	// Before selects the state just before the log record with this sequence number.
	Before uint64 `json:"before,omitempty"`
	// Lag selects the state as of this long ago or, if the journal does not reach back that far,
	// the oldest state that it can reconstruct.
	Lag time.Duration `json:"lag,omitempty"`
}

// Directive encodes q as an additional value of the request ID header.
func (q Query) Directive() string {
	b, _ := json.Marshal(q) // numbers and booleans always encode
	return directivePrefix + string(b)
}

// ParseDirective decodes the result of [Query.Directive]. ok is false for any other text.
func ParseDirective(directive string) (q Query, ok bool) {
	text, ok := strings.CutPrefix(directive, directivePrefix)
	if !ok || json.Unmarshal([]byte(text), &q) != nil {
		return Query{}, false
	}
	return q, true
}

// An Alternative is a response that differs from the current one, and that a request would have
// received just before a log record was applied.
type Alternative struct {
	// Before is the record's sequence number.
	Before uint64 `json:"before"`
	// Causes lists the operations in the record, which are several after a group commit. The steps
	// of creating a replica or moving a primary count as ReplicateKey or UpdatePrimaryRegion in
	// every Region.
	Causes []string `json:"causes"`
	// Age is how far the state lags behind, in nanoseconds.
	Age time.Duration `json:"age"`
	// Error and Message describe the API error. They are empty if the request would have succeeded.
	Error   string `json:"error,omitempty"`
	Message string `json:"message,omitempty"`
}

type queryKey struct{}

// WithQuery returns a context that carries q.
func WithQuery(ctx context.Context, q Query) context.Context {
	return context.WithValue(ctx, queryKey{}, q)
}

// QueryFrom returns the query in ctx, if any.
func QueryFrom(ctx context.Context) (Query, bool) {
	q, ok := ctx.Value(queryKey{}).(Query)
	return q, ok
}
