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
	// no events. secrets holds the key materials that c refers to, wrapped under the temporary key
	// keyring.Transit. The Region stores only those that the command adds to the key.
	Propose(ctx context.Context, c keyengine.Command, secrets []eventlog.Secret) error
	// Precheck checks whether this Region would now create the replica, or accept the primary role,
	// that p asks for. It returns nil if so, and otherwise the API error for the client. The error
	// is DependencyTimeoutException if this node cannot decide, because it may no longer lead.
	Precheck(ctx context.Context, p PrecheckRequest) *kmsapi.Error
	// Now returns the time on the Region's adjustable clock, in Unix milliseconds.
	Now() int64
	// Life returns the Region's life, which starts at 1 and increases each time the Region loses part of its log.
	Life() uint64
	// StartRecovery starts recovery from log loss, because a peer has seen this Region in a later life
	// than its current one. remembered is that life; the new life will be greater.
	StartRecovery(ctx context.Context, remembered uint64) error
}

// Peer identifies another Region, as listed in cluster.json.
type Peer struct {
	Region     string
	SigningKey []byte // Ed25519 public key
}

// PrecheckOperation is the API operation that a [PrecheckRequest] asks another Region to approve.
type PrecheckOperation string

// Operations that the destination Region must approve.
const (
	PrecheckReplicate     PrecheckOperation = "ReplicateKey"
	PrecheckUpdatePrimary PrecheckOperation = "UpdatePrimaryRegion"
)

// PrecheckRequest asks a Region whether it would create a replica, or accept the primary role, for a given client.
// The primary sends it before committing the operation, so that a denial reaches the client as an API error.
type PrecheckRequest struct {
	Operation PrecheckOperation `cbor:"1,keyasint"`
	Partition string            `cbor:"2,keyasint"`
	Account   string            `cbor:"3,keyasint"`
	KeyID     string            `cbor:"4,keyasint"`
	// From is the primary's Region. The sending Relay sets it, and the receiver checks it.
	From string `cbor:"5,keyasint"`
	// Init holds the client's identity and, for ReplicateKey, the replica's parameters.
	Init family.Init `cbor:"6,keyasint"`
	// Spec, Usage and Origin describe the key to replicate.
	Spec   string `cbor:"7,keyasint,omitempty"`
	Usage  string `cbor:"8,keyasint,omitempty"`
	Origin string `cbor:"9,keyasint,omitempty"`
	// Arrived is set if the local Region built the request from a key record that it received,
	// instead of being asked in advance. For UpdatePrimaryRegion, the Region then checks only the
	// client's authorization, since package family checks the key state.
	Arrived bool `cbor:"-"`
}
