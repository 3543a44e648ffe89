package replication

import (
	"context"
	"errors"
)

// Kind is the message type of an envelope. It is part of the NATS subject.
type Kind string

// Request kinds.
const (
	KindRecord   Kind = "rec" // a key record, with encrypted key material
	KindStatus   Kind = "st"  // a replica's status report to the primary
	KindDigest   Kind = "dig" // an anti-entropy digest
	KindProbe    Kind = "key" // a link probe, which announces the sender's public sealing key
	KindPrecheck Kind = "pre"
	KindQuery    Kind = "ask" // a query from a Region that is recovering from log loss
	KindBatch    Kind = "par" // a batch of KindRecord, KindStatus and KindQuery messages
)

// Kinds lists all request kinds.
var Kinds = []Kind{KindRecord, KindStatus, KindDigest, KindProbe, KindPrecheck, KindQuery, KindBatch}

// MaxEnvelope is the maximum size of an encoded envelope, in bytes.
const MaxEnvelope = 512 << 10

// Errors returned by [Bus.Request].
var (
	// ErrUnreachable means that no node of the destination Region was both reachable and its
	// leader.
	ErrUnreachable = errors.New("region unreachable")
	// ErrNotReady accompanies ErrUnreachable if the Region is not down, but is still being
	// connected to or has no leader that replicates yet, so that a prompt retry may succeed.
	ErrNotReady = errors.New("region not ready")
	// ErrNoResponse means that the request timed out. It may still have been delivered.
	ErrNoResponse = errors.New("no response")
)

// Handler serves a request from Region src and returns the response envelope, or nil to send no
// response. It must be safe for concurrent use.
type Handler func(ctx context.Context, src string, kind Kind, envelope []byte) []byte

// Bus is a request-response transport between the leaders of Regions. It may lose, duplicate, delay
// and reorder envelopes. It is not trusted and stores nothing.
type Bus interface {
	// Request sends an envelope to the leader of Region dst and returns the response. The error
	// wraps ErrUnreachable, ErrNoResponse or the context's error.
	//
	// The trace context of ctx is sent alongside the envelope, and the handler reads it with
	// trace.Incoming. It is not signed, so it must not affect behavior.
	Request(ctx context.Context, dst string, kind Kind, envelope []byte) ([]byte, error)
	// Serve handles requests to the local Region with h until stop is called; stop waits for
	// running handlers. Only the Region's leader may call Serve.
	Serve(h Handler) (stop func(), err error)
}

// Pinger is a [Bus] that can address the single nodes of a Region.
type Pinger interface {
	// Ping makes a round trip to the named node of Region dst, which need not be the leader.
	Ping(ctx context.Context, dst, node string) error
}
