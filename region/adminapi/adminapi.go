// Package adminapi defines the types and the client of a node's admin API. The server is in
// region/node.
//
// The API is HTTP on the node's internal port and requires an operator's client certificate.
//
//	GET  /v1/status            Status
//	GET  /v1/lag               []Lag
//	GET  /v1/backlog           Backlog; query: since (mark); leader only
//	GET  /v1/aborted-handoffs  []AbortedHandoff
//	GET  /v1/attempts          []Attempt: the latest replication messages that this node sent
//	GET  /v1/raft-tail         RaftTail: the newest entries of the Raft log
//	GET  /v1/clock             Clock
//	POST /v1/clock             ClockOffset -> Clock, once applied; leader only
//	POST /v1/fence             Fence -> Fenced: declare a Region permanently lost; leader only
//	POST /v1/promote           Promote -> Promoted: force a new primary; leader only
//	PUT  /v1/faults            fault.Table -> Faults, once the table is active
//	POST /v1/identity          reload the identity file -> Identity
//	GET  /v1/dials             replication.Settings
//	PUT  /v1/dials             replication.Settings; responds once they are active on this node
//	PUT  /v1/lag/exempt        LagExemption
//	GET  /v1/events            JSON Lines of Event; query: key, from (seq), follow=1
//	GET  /v1/records           JSON Lines of Record, the raw event log; query: from (seq)
//	GET  /v1/keys              JSON Lines of KeyListing: each multi-Region key, then a summary;
//	                           query: all=1 (add single-Region keys and aliases), tags=1, at (ms, past state),
//	                           account and with it from (least key ID), id (repeatable) and limit
//	GET  /v1/serves            succeeds if the node could serve an Encrypt request
//	GET  /v1/keys/{id}         KeyState; query: account, seq or at (ms) for a past state
//	POST /v1/explain           Question -> ExplainResponse: explain an authorization decision
//	POST /v1/checkpoint        Checkpoint: a consistent copy of the state for `verify`
//	GET  /v1/ring/check        RingCheck: unwrap all key material
//	GET  /v1/backup            a snapshot of the state, including the event log
//	GET  /v1/members           []Member, as this node knows them
//	POST /v1/members           Member: add a non-voter or promote one; leader only
//	DELETE /v1/members/{id}    remove a node from the Raft group; leader only
//	GET  /debug/pprof/...      net/http/pprof profiles
//	POST /v1/shutdown          respond, transfer leadership, then exit
//	POST /v1/kill              exit immediately
//	POST /v1/pause             suspend, like SIGSTOP; status, kill, shutdown and resume still work
//	POST /v1/resume            resume a paused node
//
// Past states are computed by replaying the event log. Errors have the body {"error": "..."} and a
// status of 400 or above: 409 if the request may succeed later, 503 if this node is not the leader,
// and 500 if the outcome is unknown.
//
// A Client keeps an idle connection, and its goroutines, for one second.
//
// A family is one multi-Region key across all Regions, and a member is its primary or replica in
// one Region. Region time is the Region's adjustable clock. A Region's life is its recovery epoch,
// which increases when the Region loses part of its log.
package adminapi

import (
	"encoding/json"

	"github.com/meridian-kms/meridian/replication"
)

// Raft roles of a node, as reported in [Status].
const (
	Leader   = "leader"
	Follower = "follower"
	Nonvoter = "nonvoter"
)

// Status is a node's report of its own state.
type Status struct {
	ClusterID      string   `json:"clusterId"`
	Region         string   `json:"region"`
	Name           string   `json:"name"`
	ID             string   `json:"id"`
	PID            int      `json:"pid"`
	Version        string   `json:"version"`
	BuildID        string   `json:"buildId,omitempty"` // tells builds of one version apart
	Role           string   `json:"role"`
	Leader         string   `json:"leader"` // name of the leader; empty if unknown
	Term           uint64   `json:"term"`
	Ready          bool     `json:"ready"`
	Paused         bool     `json:"paused,omitempty"` // the process is suspended, and live state is unavailable
	Seq            uint64   `json:"seq"`
	Digest         string   `json:"digest"` // hex-encoded digest of the state
	Chain          string   `json:"chain"`  // hex-encoded head of the event log's hash chain
	Life           uint64   `json:"life"`
	Archived       uint64   `json:"archived,omitempty"` // sequence number of the last archived record
	FeatureLevel   uint32   `json:"featureLevel"`       // the Region's feature level, as this node knows it
	SupportedLevel uint32   `json:"knownLevel"`         // highest feature level that the node's binary supports
	Endpoint       string   `json:"endpoint"`           // http://host:port
	FaultVersion   uint64   `json:"faultVersion"`
	Identity       Identity `json:"identity"`
	StartedAt      int64    `json:"startedAt"` // wall clock time in Unix milliseconds
	// CommitIndex and AppliedIndex are Raft log indexes. Unlike Seq, they also count the entries
	// that hold no record, such as the no-op of a new leader.
	CommitIndex  uint64 `json:"commitIndex,omitempty"`
	AppliedIndex uint64 `json:"appliedIndex,omitempty"`
	// LastIndex and LastTerm are the end of the node's Raft log, from which a recovery would continue.
	LastIndex uint64 `json:"lastIndex,omitempty"`
	LastTerm  uint64 `json:"lastTerm,omitempty"`
	// Clocks is zero unless the clocks of the Region's nodes disagree.
	Clocks ClockHealth `json:"clocks,omitzero"`
	// RecentElections counts the new Raft terms that the node has seen in the last minute.
	RecentElections int `json:"recentElections,omitempty"`
	// WritesBlocked means that the node leads but cannot write, because no majority of the voters has connected to it.
	WritesBlocked bool `json:"writesBlocked,omitempty"`
	// OldSettings means that a remote node has yet to restart with the settings in its copy of the cluster's files.
	// OldRootKey means that its root key has another provider than those name.
	OldSettings bool `json:"oldSettings,omitempty"`
	OldRootKey  bool `json:"oldRootKey,omitempty"`
	// NodeAhead and Disputed say why a node that knows no leader cannot be elected: the named node has applied an
	// entry which this one lacks, or another node's event log contradicts this one's.
	NodeAhead string `json:"behind,omitempty"`
	Disputed  bool   `json:"disputed,omitempty"`
	// DirectRequests counts the KMS requests that the node has received without a gateway since it started.
	DirectRequests uint64 `json:"directRequests,omitempty"`
	// ShredBacklog is set by the leader while crypto-shredding of deleted key material is
	// incomplete.
	ShredBacklog *ShredBacklog `json:"undestroyed,omitempty"`
}

// ShredBacklog counts deleted key materials and lists the nodes that have not yet destroyed their
// key-encryption keys.
type ShredBacklog struct {
	Materials int      `json:"materials"`
	Nodes     []string `json:"nodes"`
}

// Identity describes the identity file that a node has loaded.
type Identity struct {
	Digest string `json:"digest"`          // hex-encoded SHA-256; empty if no file is loaded
	Error  string `json:"error,omitempty"` // why the latest file was rejected
}

// Member is a node in the Region's Raft configuration.
type Member struct {
	ID    string `json:"id"`
	Addr  string `json:"addr"` // the node's internal address
	Voter bool   `json:"voter"`
}

// Faults reports the version of the active fault injection table.
type Faults struct {
	Version uint64 `json:"version"`
}

// ClockOffset is a request to set the Region's adjustable clock at least OffsetMillis ahead of the
// system clock.
type ClockOffset struct {
	OffsetMillis int64 `json:"offsetMillis"`
	TargetMillis int64 `json:"targetMillis,omitempty"` // where the advance ends, if this is one of its steps
}

// Clock is one node's reading of its Region's adjustable clock. Times are in Unix milliseconds.
type Clock struct {
	Region       string `json:"region"`
	TimeMillis   int64  `json:"timeMillis"`
	OffsetMillis int64  `json:"offsetMillis"`
	Overdue      bool   `json:"overdue"`        // scheduled work is due but not yet done
	Next         *Due   `json:"next,omitempty"` // next scheduled work, if any
	// FirstOverdue is the ID of the key with the oldest overdue work.
	FirstOverdue string `json:"firstOverdue,omitempty"`
}

// Due is an action scheduled for a key, such as a rotation or deletion.
type Due struct {
	AtMillis int64  `json:"atMillis"`
	Key      string `json:"key"` // key ID
	Action   string `json:"what"`
}

// AbortedHandoff is a key whose latest move of its primary to another Region was aborted.
type AbortedHandoff struct {
	Account string `json:"account"`
	KeyID   string `json:"keyId"`
	Reason  string `json:"reason"`
}

// Event is a decoded event from a Region's event log.
type Event struct {
	Region    string          `json:"region"`
	Seq       uint64          `json:"seq"`
	I         int             `json:"i"`
	Time      string          `json:"time"` // Region time in RFC 3339 format
	Type      string          `json:"type"`
	Key       string          `json:"key,omitempty"`     // key ID
	Account   string          `json:"account,omitempty"` // of the key
	RequestID string          `json:"requestId,omitempty"`
	Data      json.RawMessage `json:"data"`
	// Operation names the command that produced the event: a KMS operation, or an internal command such as
	// ReceiveRecord.
	Operation string `json:"operation,omitempty"`
	// More reports that the Region's next event in the same response belongs to the same command.
	More bool `json:"more,omitempty"`
	// Term and Index identify the Raft entry that holds the record. They are set only for
	// [EventQuery.Raft].
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
}

// Record is an event log record in its stored encoding. Records never contain key material.
type Record struct {
	Seq    uint64 `json:"seq"`
	Record []byte `json:"record"`
}

// Attempt is one transmission of a replication message, with the NATS subject that it was sent on.
type Attempt struct {
	replication.Attempt
	From    string `json:"from"`
	Subject string `json:"subject"`
}

// Checkpoint is a consistent copy of a node's state, for `meridian verify` to open.
type Checkpoint struct {
	Path string `json:"path"`
}

// RingCheck counts a node's key materials by the result of unwrapping them with its key ring.
type RingCheck struct {
	Unwrapped int `json:"unwrapped"`
	Destroyed int `json:"destroyed"` // the ring has destroyed the key-encryption key
	Failed    int `json:"failed"`
}

// File is a downloadable file in a node's directory.
type File struct {
	Path string `json:"path"` // relative to the node's directory
	Size int64  `json:"size"`
}

// SeedKey is a request to create a key with a given ID and, optionally, given key material.
type SeedKey struct {
	Account  string          `json:"account"`
	KeyID    string          `json:"keyId"`
	Request  json.RawMessage `json:"request,omitempty"`  // CreateKey input
	Material []byte          `json:"material,omitempty"` // in the import format of the key spec
	// Rotation, if positive, rotates the existing key to Material, unless it has had that many rotations.
	Rotation int `json:"rotation,omitempty"`
	// ManagedAlias, such as alias/aws/s3, creates that AWS managed key instead.
	ManagedAlias string `json:"managedAlias,omitempty"`
}

// Seeded is the response to SeedKey. If Created is false and Err is nil, the key already exists or
// was deleted.
type Seeded struct {
	Created bool      `json:"made"`
	Err     *APIError `json:"fault,omitempty"`
}

// OperatorAgent is the user agent in the audit record of a [Call].
const OperatorAgent = "meridian-operator"

// Call is a request to execute a KMS operation as the root user of an account.
type Call struct {
	Account   string          `json:"account"`
	Operation string          `json:"operation"`
	Input     json.RawMessage `json:"input"`
	Seeding   bool            `json:"seeding,omitempty"` // the request comes from a seed file
}

// CallResponse is the output or API error of a [Call].
type CallResponse struct {
	Output json.RawMessage `json:"output,omitempty"` // omitted on error and for operations without output
	Err    *APIError       `json:"fault,omitempty"`
}

// Decode returns the response's API error, if any. Otherwise it unmarshals the output into out,
// unless out is nil.
func (r CallResponse) Decode(out any) error {
	if r.Err != nil {
		return r.Err
	}
	if out == nil || len(r.Output) == 0 {
		return nil
	}
	return json.Unmarshal(r.Output, out)
}

// APIError is an error of the KMS API.
type APIError struct {
	Code    string `json:"code"`
	Message string `json:"message,omitempty"`
}

func (e *APIError) Error() string { return e.Code + ": " + e.Message }
