// Package stale defines what the gateway knows about stale reads, in which a node serves a request
// from the state at an earlier position of its event log. The gateway selects that state with an
// inject.Directive.
package stale

import "time"

// MaxAge is the maximum staleness of a read: a change older than this is always visible.
const MaxAge = 5 * time.Minute

// PositionHeader marks a stale response. Its value is the sequence number of the last log record
// that the response reflects.
const PositionHeader = "X-Meridian-Stale-Position"

// An Alternative is a response that differs from the current one, and that a request would have
// received just before a log record was applied.
type Alternative struct {
	// BeforeSeq is the record's sequence number.
	BeforeSeq uint64 `json:"before"`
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
