package protocol

// Invariant names a safety or liveness property of the cross-Region replication protocol.
type Invariant string

// Safety properties, which must hold at all times.
const (
	// SingleWriter requires that each version of a key record is written once, by the Region named
	// as its writer, and is identical in all Regions.
	SingleWriter Invariant = "SingleWriter"
	// AtMostOnePrimaryPerEpoch requires that all key records with the same generation (count of
	// forced promotions) and epoch (count of primary moves) name the same primary Region.
	AtMostOnePrimaryPerEpoch Invariant = "AtMostOnePrimaryPerEpoch"
	// AtMostOnePrimary requires that only the primary Region writes the key record, and that a key
	// never has two primaries at once except after a forced promotion, or a recovery during
	// which an operator declared the primary lost.
	AtMostOnePrimary Invariant = "AtMostOnePrimary"
	// VersionMonotone requires that three counters of a key never decrease within a Region: its
	// record version, its incarnation (which distinguishes re-created replicas) and the number of
	// its status report.
	VersionMonotone Invariant = "VersionMonotone"
	// MaterialBeforeUse requires that key material becomes current only after every remaining
	// replica holds it and has reported it.
	MaterialBeforeUse Invariant = "MaterialBeforeUse"
	// DecryptAnywhere requires that the primary and every fully created replica hold all key
	// material that has ever been current.
	DecryptAnywhere Invariant = "DecryptAnywhere"
	// NoLostReplica requires that a primary key is deleted only when no replica remains, other than
	// those that an operator declared lost (fenced).
	NoLostReplica Invariant = "NoLostReplica"
	// GoneIsDead requires that a replica that the primary marks as gone was really deleted, unless
	// an operator declared it lost (fenced).
	GoneIsDead Invariant = "GoneIsDead"
	// NoResurrection requires that a deleted replica never reappears, except as a re-created
	// replica with a new incarnation number.
	NoResurrection Invariant = "NoResurrection"
	// UpdatingIsFrozen requires that a key in the Updating state undergoes no change that the KMS
	// key state table forbids.
	UpdatingIsFrozen Invariant = "UpdatingIsFrozen"
	// EnabledIsComplete requires that an enabled key has received all its key material and, if the
	// material is imported, still holds it.
	EnabledIsComplete Invariant = "EnabledIsComplete"
	// CryptoContinuity requires that an enabled key always has key material to encrypt with, even
	// while Updating.
	CryptoContinuity Invariant = "CryptoContinuity"
	// NoSilentMaterialLoss requires that some Region holds each key material that has ever been
	// current, until the key is deleted in all Regions.
	NoSilentMaterialLoss Invariant = "NoSilentMaterialLoss"
	// IndependentStaysLocal requires that replication never changes a live key's Region-specific
	// properties, such as its enabled state, deletion schedule, policy or tags.
	IndependentStaysLocal Invariant = "IndependentStaysLocal"
	// StatusIsNumbered requires that every change to the status that a replica reports to its
	// primary also changes the report's sequence number.
	StatusIsNumbered Invariant = "StatusIsNumbered"
	// StatusIsTrue requires that a replica's status report, once accepted by the primary, matches
	// the replica's actual state at that report's sequence number.
	StatusIsTrue Invariant = "StatusIsTrue"
	// RecordHasWriter requires that every key record that a Region accepts was really written by
	// the Region named as its writer.
	RecordHasWriter Invariant = "RecordHasWriter"
	// RecordIsValid requires that every key record written passes the validation that receiving
	// Regions perform.
	RecordIsValid Invariant = "RecordIsValid"
	// NoBrokenPromise requires that no key halts with an alarm, which signals an internal protocol
	// error.
	NoBrokenPromise Invariant = "NoBrokenPromise"
	// SameBytesOnly requires that a Region holds only imported key material that the replicated key
	// record lists.
	SameBytesOnly Invariant = "SameBytesOnly"
)

// Liveness properties, which must hold once activity stops and all messages are delivered. See
// [Checker.LivenessViolations].
const (
	// NothingStuck requires that no primary or replica key remains Updating, Creating, or suspended
	// for recovery after a restore, and that no obligation to send an update stays open.
	NothingStuck Invariant = "NothingStuck"
	// TokenNotLost requires that a key that still exists in any Region eventually has exactly one
	// primary.
	TokenNotLost Invariant = "TokenNotLost"
	// MembersKnown requires that the primary eventually learns of every deleted replica.
	MembersKnown Invariant = "MembersKnown"
	// SharedPropertiesConverge requires that every replica eventually has the primary's key record
	// and key material.
	SharedPropertiesConverge Invariant = "SharedPropertiesConverge"
	// RotationCompletes requires that every pending key rotation eventually finishes.
	RotationCompletes Invariant = "RotationCompletes"
	// OrphansSalvaged requires that a deleted replica of a live key eventually hands over and
	// erases any key material that it retained.
	OrphansSalvaged Invariant = "OrphansSalvaged"
)

// Invariants that are checked by the simulation or by an Auditor, rather than by a Checker.
const (
	// DecideIsPure requires that family.Decide does not modify its input state. The simulation
	// checks this for a sample of seeds.
	DecideIsPure Invariant = "DecideIsPure"
	// EvolveIsReplay requires that replaying a Region's events from their stored encoding
	// reproduces its state. The simulation checks this for a sample of seeds.
	EvolveIsReplay Invariant = "EvolveIsReplay"
	// SettlesSoon requires that Regions converge soon after the last change on a reliable network.
	// Only the simulation checks this.
	SettlesSoon Invariant = "SettlesSoon"
	// FewMessages requires that Regions send little more than one message per change on a reliable
	// network. Only the simulation checks this.
	FewMessages Invariant = "FewMessages"
	// NothingEarly requires that no message is sent before its configured replication lag has
	// elapsed. Only the simulation checks this.
	NothingEarly Invariant = "NothingEarly"
	// SeqDense requires that a Region's log records are numbered consecutively from 1.
	SeqDense Invariant = "SeqDense"
	// TimeMonotone requires that the timestamps in a Region's log never decrease.
	TimeMonotone Invariant = "TimeMonotone"
)

// A Finding describes one invariant violation.
type Finding struct {
	Invariant Invariant `json:"invariant"`
	Region    string    `json:"region"`        // Region at fault; empty if no single Region is
	Seq       uint64    `json:"seq"`           // sequence number of the offending log record
	Key       string    `json:"key,omitempty"` // "account/key ID", only the key ID, or empty
	Text      string    `json:"text"`
}
