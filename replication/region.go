package replication

import (
	"context"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Region is the Relay's interface to the local Region's state and log. Implementations must be safe
// for concurrent use.
type Region interface {
	// View calls f with a view of the applied state, including wrapped key material. The view is
	// not a snapshot: later reads may see newer state. It is valid only until f returns, and f must
	// not call the Region's methods.
	View(f func(*keyengine.View))
	// Propose runs command c on the leader and returns nil once it is applied, even if it produced
	// no events. The secrets are the key materials that c lists, wrapped under keyring.Transit. The
	// Region stores only those that the resulting events accept.
	Propose(ctx context.Context, c keyengine.Command, secrets []eventlog.Secret) error
	// Precheck returns the API error with which the Region would currently deny p, or nil if it
	// consents.
	Precheck(ctx context.Context, p ConsentRequest) *kmsapi.Error
	// Now returns the Region time in Unix milliseconds.
	Now() int64
	// Life returns the Region's recovery epoch, which starts at 1 and increases each time the
	// Region loses part of its log.
	Life() uint64
	// Outlived starts recovery with a life (recovery epoch) greater than remembered, which is the
	// life that a peer last saw for this Region.
	Outlived(ctx context.Context, remembered uint64) error
}

// Peer identifies another Region, as listed in cluster.json.
type Peer struct {
	Region     string
	SigningKey []byte // Ed25519 public key
}

// ConsentOperation is the API operation for which a [ConsentRequest] is made.
type ConsentOperation string

// Operations that need the consent of another Region.
const (
	PreReplicate     ConsentOperation = "ReplicateKey"
	PreUpdatePrimary ConsentOperation = "UpdatePrimaryRegion"
)

// ConsentRequest asks a Region whether it would create a replica, or accept the primary role, for a
// given client. The primary sends it before committing the operation, so that a denial reaches the
// client as an API error.
type ConsentRequest struct {
	Operation ConsentOperation `cbor:"1,keyasint"`
	Partition string           `cbor:"2,keyasint"`
	Account   string           `cbor:"3,keyasint"`
	KeyID     string           `cbor:"4,keyasint"`
	From      string           `cbor:"5,keyasint"` // the primary's Region; set by the sending Relay, checked by the receiver
	Init      family.Init      `cbor:"6,keyasint"` // the client's identity and, for ReplicateKey, the replica's parameters
	// Spec, Usage and Origin describe the key to replicate. Older releases omit them.
	Spec   string `cbor:"7,keyasint,omitempty"`
	Usage  string `cbor:"8,keyasint,omitempty"`
	Origin string `cbor:"9,keyasint,omitempty"`
	// Arrived is set if the request was derived locally from a received key record. For a handoff,
	// the Region then checks only the client's authorization, since package family checks the key
	// state.
	Arrived bool `cbor:"-"`
}
