// Package eventlog defines the replicated event log of a Region and the state machine that it
// drives.
//
// The Region's leader executes each command once and appends the resulting events as a [Record].
// Every node applies the same records in the same order and therefore reaches the same state.
// Records have gapless sequence numbers (Seq) starting at 1; clients never see Raft indexes.
// Timestamps are in Region time, the Region's adjustable clock.
//
// Package raftlog implements [Log] on hashicorp/raft, and package memlog is an in-memory fake with
// fault injection. Package region/storage/statedb implements [StateMachine].
package eventlog

import (
	"context"
	"errors"
	"io"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// Record is one entry of the event log: the events produced by a batch of commands (group commit).
type Record struct {
	Version uint8 `cbor:"1,keyasint"` // encoding version; see RecordVersion
	// Term is the proposing leader's Raft term. It acts as a fencing token: the state machine
	// rejects a record that was committed in a different term.
	Term     uint64    `cbor:"2,keyasint"`
	At       int64     `cbor:"3,keyasint"` // Region time in Unix milliseconds; monotonic
	Commands []Command `cbor:"4,keyasint"`
	Events   []Event   `cbor:"5,keyasint"`
	// Hash is a digest of the leader's state before this record. Only some records carry one. A
	// node whose own digest differs has diverged and stops.
	Hash *StateHash `cbor:"6,keyasint,omitempty"`
	// Archived, if not nil, tells every node to truncate its event log up to and including the
	// given record, which the leader has copied to the archive.
	Archived *Link `cbor:"7,keyasint,omitempty"`
}

// Link identifies a log record by its sequence number and by the value of the log's hash chain
// after that record.
type Link struct {
	_     struct{} `cbor:",toarray"`
	Seq   uint64
	Chain [32]byte
}

// StateHash is the digest of the state after applying the log record with sequence number Seq.
type StateHash struct {
	_      struct{} `cbor:",toarray"`
	Seq    uint64
	Digest [32]byte
}

// RecordVersion is the newest encoding version of [Record].
const RecordVersion = 1

// Command holds the audit and deduplication data for one command in a log record.
type Command struct {
	RequestID string        `cbor:"1,keyasint"`
	Dedup     []byte        `cbor:"2,keyasint,omitempty"` // 32-byte idempotency key under which a retry finds Reply
	Operation string        `cbor:"3,keyasint"`
	Caller    string        `cbor:"4,keyasint,omitempty"` // caller's ARN, or "meridian" for background work
	Reply     canonical.Raw `cbor:"5,keyasint,omitempty"` // cached response, without key material; set only with Dedup
	Events    int           `cbor:"6,keyasint"`           // number of the record's events that this command produced
}

// Event is an encoded domain event. Package codec maps Type and Version to Go types.
type Event struct {
	_       struct{} `cbor:",toarray"`
	Type    uint16
	Version uint8
	Body    canonical.Raw
}

// Secret is wrapped key material that is replicated in the same Raft entry as a record. It is kept
// out of the event log, the hash chain and the state digest, so that it can be deleted later.
type Secret struct {
	_       struct{} `cbor:",toarray"`
	ID      [32]byte // key material ID
	Leaf    uint64   // key ring leaf whose key wraps the material
	Wrapped []byte
}

// Position identifies a point in a Region's log.
type Position struct {
	Term  uint64 // Raft term
	Index uint64 // Raft index; not exposed to clients
	Seq   uint64 // sequence number of the last applied record
}

// Leadership is one node's view of who leads the Raft group.
type Leadership struct {
	Leader bool   // this node is the leader and has applied all entries of earlier terms
	Term   uint64 // valid only if Leader is true
	ID     string // leader's Raft server ID; empty if unknown
	Addr   string // leader's internal address; empty if unknown
}

// Errors returned by a [Log].
var (
	// ErrNotLeader means that the entry was not appended, so a retry is safe.
	ErrNotLeader = errors.New("not the leader")
	// ErrUnknown means that the outcome is ambiguous: the entry may have been committed, or may be
	// committed later.
	ErrUnknown = errors.New("outcome unknown")
	// ErrStale means that the entry was committed in a different term than the record's Term, so
	// every node rejected the record.
	ErrStale = errors.New("record was proposed in a different Raft term")
	// ErrClosed means that the log has been closed.
	ErrClosed = errors.New("log closed")
)

// ErrContradicted means that a Region's log lacks or contradicts an entry that this node has applied. Raft rules that
// out, unless a node has forgotten what it had written. This node may then be the only one with acknowledged writes.
var ErrContradicted = errors.New("its Region's log contradicts what this node has applied")

// Log is one node's handle to a Region's replicated log.
type Log interface {
	// Append replicates an entry built by codec.EncodeEntry and waits until this node has applied
	// it. The error may wrap ErrNotLeader, ErrUnknown, ErrStale or ErrClosed.
	Append(ctx context.Context, entry []byte) (Position, error)
	// Leadership returns this node's view of the current leader. The Leader field becomes true only
	// after a Raft barrier has completed in the current term.
	Leadership() Leadership
	// Watch returns a channel that receives the current Leadership and then every change. A slow
	// reader sees only the latest value. Closing the log closes the channel.
	Watch() <-chan Leadership
	// VerifyLeader returns nil if a majority of the voters confirmed this node as leader, in responses to
	// requests that it sent after the call began. It therefore takes at least one round trip.
	VerifyLeader(ctx context.Context) error
	// Term returns the highest Raft term that this node has seen. A term has at most one leader, so
	// a leader whose term is unchanged has not observed a successor.
	Term() uint64
	// Transfer tries to hand Raft leadership to another node. It returns nil once this node has stopped
	// leading, for whatever reason; a successor may not have been elected yet.
	Transfer(ctx context.Context) error
	// Close shuts down the log on this node. It does not close the state machine.
	Close() error
}

// StateMachine applies committed log entries. Calls are serialized, except that Check and a
// snapshot's methods may run concurrently with Apply.
type StateMachine interface {
	// Apply applies entries in order and returns one Result per entry. Each write must update the
	// applied position atomically with the data. Entries at or below the applied index are skipped,
	// and an entry with nil Data only advances the position.
	Apply(entries []Entry) []Result
	// Applied returns the position of the last applied entry.
	Applied() Position
	// Snapshot returns a point-in-time view of the current state.
	Snapshot() (Snapshot, error)
	// Check reads a whole snapshot and returns nil if Restore would accept it. It has no side
	// effects and may run concurrently with Apply.
	Check(r io.Reader) error
	// Restore atomically replaces the state with the snapshot in r. It is a no-op if the state has
	// already advanced to or past the snapshot along the same history.
	Restore(r io.Reader) error
}

// Entry is a committed Raft entry. Its Data holds an encoded record and any key material.
type Entry struct {
	Index uint64
	Term  uint64
	Data  []byte
}

// Result is the outcome of applying an [Entry]: the last record's sequence number, and ErrStale if
// the entry's record was rejected.
type Result struct {
	Seq uint64
	Err error
}

// Snapshot is a point-in-time view of a [StateMachine].
type Snapshot interface {
	// WriteTo flushes the store to disk up to the snapshot's index and then streams the state.
	io.WriterTo
	// Mark flushes the store to disk up to the snapshot's index and returns a marker: a small
	// stand-in for the snapshot that refers to the local store. Restore accepts a marker only while
	// that store exists. Mark returns nil if markers are unsupported.
	Mark() ([]byte, error)
	// Release frees the snapshot's resources.
	Release()
}
