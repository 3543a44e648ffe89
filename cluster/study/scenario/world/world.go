// Package world defines the interface between scenarios and the backends that run them: a cluster
// of processes, in-process nodes, or a virtual-time simulation. The --world flag selects one.
//
// Each method has the same meaning on every backend. A backend reports unsupported features through
// Supports.
//
// A Backend is not safe for concurrent use, except by the function passed to Meanwhile.
package world

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Call is a KMS API request.
type Call struct {
	Region    string
	Node      string // node name; empty selects any node in the Region
	Account   string // 12-digit account ID; empty means 000000000000
	Operation string
	Input     json.RawMessage
	// Consistency is the read consistency level. Empty selects the cluster's default.
	Consistency string
	// Session is the optional session token of an earlier response, which this one must be at least as new as.
	Session string
	// Invocation is the optional SDK invocation ID, which a request shares with its retries.
	Invocation string
	// Agent is the optional User-Agent header.
	Agent string
	// RoleARN names an IAM role that sends the request in place of Account's root user. It needs [IAMRoles].
	RoleARN string
}

// ProbeAgent is the User-Agent of requests that the scenario runner sends to inspect state, as
// opposed to requests written in the scenario.
const ProbeAgent = "meridian-looks"

// Response is the result of a KMS API request.
type Response struct {
	Output json.RawMessage // JSON body; nil if the request failed or has no output
	Code   string          // error code; empty on success
	Text   string          // error message
	// Session is the response's session token. It is empty if no node read the Region's state.
	Session string
}

// ParseResponse converts an HTTP status and body to a Response. A failure without a KMS error body
// gets the code Unavailable.
func ParseResponse(status int, body []byte) Response {
	if status == http.StatusOK {
		return Response{Output: body}
	}
	apiErr := kmsapi.ParseError(status, body)
	if apiErr == nil {
		return Response{Code: Unavailable, Text: http.StatusText(status)}
	}
	return Response{Code: apiErr.Code, Text: apiErr.Message}
}

// Unavailable is the error code for a request that timed out or failed with a server-side error.
// The request may still have taken effect.
const Unavailable = language.Unavailable

// FaultKind is a type of injected network fault.
type FaultKind string

// Supported network faults.
const (
	Partition FaultKind = "partition" // blocks all messages
	Delay     FaultKind = "delay"     // adds Fault.Latency to each message
	Drop      FaultKind = "drop"      // drops each message with probability Fault.P
	Duplicate FaultKind = "duplicate" // delivers each message twice with probability Fault.P
)

// Fault is an injected network fault between two endpoints, each a Region, a node, a role such as REGION/leader,
// or a list of them with commas, which stands for one fault on each link.
// It replaces an earlier fault of the same kind, endpoints and direction.
type Fault struct {
	Kind    FaultKind
	From    string
	To      string
	OneWay  bool
	Latency time.Duration
	P       float64
	Jitter  time.Duration // the maximum random deviation from Latency
	For     time.Duration // how long the fault lasts, as Backend.Now counts; 0 means until it is healed
}

// Act is an operation on node processes.
type Act string

// Supported operations on node processes.
const (
	Kill    Act = "kill"    // terminates the process without a graceful shutdown
	Stop    Act = "stop"    // shuts the process down gracefully
	Start   Act = "start"   // starts the process if it is not running
	Restart Act = "restart" // stops and starts each process in turn
	Pause   Act = "pause"   // suspends the process, leaving its connections open
	Resume  Act = "resume"  // continues a paused process
)

// Feature is an optional backend capability. Its value is a description for error messages.
type Feature string

// Optional backend capabilities.
const (
	Processes         Feature = "kill and start nodes"
	ProcessPauses     Feature = "pause nodes"
	InterRegionFaults Feature = "faults between Regions"
	IntraRegionFaults Feature = "faults between the nodes of a Region"
	NodeMessages      Feature = "delay, drop or duplicate messages inside a Region"
	Brokers           Feature = "wipe the broker"
	Clock             Feature = "move the time ahead"
	SyncPauses        Feature = "pause synchronisation"
	LagProfiles       Feature = "hold back what Regions tell each other"
	Fencing           Feature = "declare a Region lost for ever"
	Promoting         Feature = "promote without the old primary's consent"
	Proxies           Feature = "run a proxy of an external key manager"
	RaftLogs          Feature = "read Raft logs"
	IAMRoles          Feature = "send requests as an IAM role"
)

// Backend is what scenarios run on. A returned error means that the backend itself failed;
// KMS API errors are reported in the [Response].
type Backend interface {
	// Name returns the backend's name as used by the --world flag.
	Name() string
	// Regions returns the Region names in configuration order. Nodes returns the names of one
	// Region's nodes.
	Regions() []string
	Nodes(region string) []string
	// Supports returns nil if the backend supports f, and otherwise an error that explains why not.
	Supports(f Feature) error

	// Call sends a KMS API request and waits for the response.
	Call(ctx context.Context, c Call) (Response, error)

	// Fault injects a network fault. Heal removes the faults between a and b, or all faults if both
	// are empty. Both return once every node has applied the change.
	Fault(ctx context.Context, f Fault) error
	Heal(ctx context.Context, a, b string) error
	// WipeBroker drops all messages in flight between Regions.
	WipeBroker(ctx context.Context) error

	// Act applies an operation to node processes. Each target is a node name, a role such as
	// REGION/leader, or a whole Region.
	Act(ctx context.Context, act Act, targets ...string) error
	// Advance moves every Region's clock forward by d, stopping at each scheduled deadline to run
	// the work that is due.
	Advance(ctx context.Context, d time.Duration) error

	// SetLag activates a profile of replication delays. PauseSync pauses or resumes replication to
	// and from a Region, or all Regions if region is empty. Both return once every node has applied
	// the change.
	SetLag(ctx context.Context, p lagprofile.Profile) error
	PauseSync(ctx context.Context, region string, paused bool) error

	// FenceLost makes the other Regions treat a Region as permanently lost. ForcePromote makes the
	// key's replica in region the primary without the old primary's consent. Unless force is set,
	// both return a *RejectedError if the supposedly lost Region still has a running node.
	FenceLost(ctx context.Context, region string, force bool) error
	ForcePromote(ctx context.Context, account, key, region string, force bool) error

	// Proxy applies change to the settings of the external key store (XKS) proxy for host, starting
	// the proxy if necessary.
	Proxy(ctx context.Context, host string, change func(*xksproxy.Settings) error) error

	// PendingKeys returns the number of keys that a Region still has to replicate to its peers, plus one
	// for each link that is down. It fails if the Region has no reachable leader.
	PendingKeys(ctx context.Context, region string) (int, error)

	// RunInterval lets the backend run for one polling interval; callers use it instead of sleeping. Now
	// returns the backend's elapsed time, which may be virtual.
	RunInterval(ctx context.Context) error
	Now() time.Duration
	// Meanwhile calls f repeatedly in the background until stop is called.
	Meanwhile(ctx context.Context, f func(context.Context)) (stop func())

	// Close releases the backend's resources and removes the faults that it injected.
	Close() error
}

// RejectedError reports that the backend or a Region rejected an operator command, such as fencing
// or a forced promotion.
type RejectedError struct{ Reason string }

// Error implements error.
func (r *RejectedError) Error() string { return r.Reason }

// ErrUnsupported is wrapped by the errors that Backend.Supports returns.
var ErrUnsupported = errors.New("this backend cannot")

// UserCluster is a Backend that can be a cluster with keys and faults of the user's.
type UserCluster interface {
	// Begin notes those keys and faults before the first step. advance is the sum of the scenario's clock advances.
	// Close then restores the faults. Begin and Advance return ErrUsersKeys rather than destroy one of the keys.
	Begin(ctx context.Context, advance time.Duration) error
}

// ErrUsersKeys means that a clock advance could delete a key that existed before the scenario, or expire its material.
var ErrUsersKeys = errors.New("the scenario cannot advance this cluster's clock")
