// Package family implements the state machine of a KMS key, including the protocol that keeps a
// multi-Region key consistent across Regions. It is pure: it has no I/O, clock, randomness or
// goroutines, and it handles only the IDs of key material, never the bytes.
//
// Each Region has its own Raft log, and there is no consensus between Regions. Instead, each key has
// a single writer, and the other Regions follow it asynchronously. Messages may be lost, duplicated,
// delayed or reordered; that affects only liveness. Senders are authenticated by package replication
// and are trusted to follow the protocol.
//
// # Terms
//
// A family is one key across all Regions, and a member is its primary or replica in one Region. A
// single-Region key is a family with one member.
//
// The key record ([Record]) is the state that members share: the membership, the primary, the list
// of key materials and the rotation settings. Only the primary writes it. Each other member reports
// a [Status] to the primary. Both messages are complete snapshots, so only the newest one matters.
//
// Records are totally ordered by [Version]. An ordinary write increments the sequence number, and a
// handoff of the primary role starts a new epoch. A primary that takes the role without a handoff
// starts a new generation, which outranks all earlier ones. A primary term is the set of versions
// that differ only in sequence number.
//
// A member's incarnation is the version of the record that added it, which distinguishes a
// re-created replica from a deleted one. A member is gone once the primary knows that it was
// deleted, or once an operator has fenced it by declaring its Region lost. An orphan is a deleted
// member that keeps its key material because it may have the last copy.
//
// A Region's life is its recovery epoch: a counter that increases when the Region loses part of its
// log, for example by restoring a backup.
//
// # Use
//
// The package follows the event-sourcing decider pattern. [Decide] holds all the rules and turns a
// command into events. [Evolve] applies an event without checks, so an old log replays identically
// after the rules change. [Obligations] derives the messages to send from the resulting state.
//
//	events, err := family.Decide(env, local, command)
//	// Commit the events to the Region's log, then:
//	for _, e := range events {
//		family.Evolve(env.Region, local, e)
//	}
//	pending := family.Obligations(env.Region, local)
//
// The events of one decision must be committed atomically. Received records and statuses must pass
// Validate first. Throughout the package, l is the local Region's [MemberState].
//
// # Protocol
//
// Comments cite the rules R1 to R16, which DESIGN.md lists. Each paragraph below ends with the
// invariants that its rules protect, as named in package replication/check/protocol.
//
// Ordering (R1, R12). A member accepts only a newer record, and the primary accepts only a newer
// status, so duplicates and reordering are harmless. Invariant: VersionMonotone.
//
// Replica creation (R2). The primary adds the member to the record. The target Region creates the
// replica in state Creating, and enables it only when it holds all the key material. A deleted
// replica leaves a tombstone, so a delayed record cannot create it again. Invariants:
// EnabledIsComplete, NoResurrection.
//
// Rotation (R7, R15). New key material is first distributed as pending. It becomes current only when
// every member that is not gone has reported holding it. Imported material is never replicated;
// clients import it into each Region. Invariants: MaterialBeforeUse, DecryptAnywhere.
//
// Handoff (R3 to R6). The right to write is a token carried in the record, and moves in four steps:
//
//  1. The primary proposes the handoff, with a new attempt number.
//  2. The target consents and freezes, so that it cannot be disabled or deleted.
//  3. The primary writes the offer: a record that names the target as primary. Until this step the
//     primary can abort. After it, no Region can write until the offer arrives.
//  4. The target accepts the offer and writes its first record.
//
// Invariants: SingleWriter, AtMostOnePrimary, UpdatingIsFrozen.
//
// Deletion (R8, R9). A replica is gone only when the primary has seen its tombstone, since a pending
// deletion can be cancelled. The primary's waiting period starts when all other members are gone.
// Invariants: GoneIsDead, NoLostReplica.
//
// Region loss (R11, R16). An operator can fence a member or force a promotion. If the "lost" Region
// is in fact running, two primaries may exist for a while. The higher version wins when they
// reconnect, the other primary rejoins as a replica, and key material that only it held is salvaged
// into the record for decryption. Invariant: NoSilentMaterialLoss.
//
// Log loss (R13, R14). A restored Region may have forgotten its own writes. It suspends changes to
// its multi-Region keys, queries every other Region, and adopts the newest record and any missing
// key material. A primary then resumes in a new generation, so no version is reused. A member that
// detects log loss without having been told of it halts management of that key. Cryptographic
// operations continue in both cases. Invariants: SingleWriter, NoSilentMaterialLoss.
//
// Key states (R10). Client commands follow AWS's table of key states; see [MemberState.Allows].
//
// # Testing
//
// Package replication/check/sim checks the invariants on long random histories, replication/check/modelcheck
// checks them on all short ones, and testdata holds scripted scenarios with their transcripts.
// `make soak PART=mutants` breaks one rule at a time and requires a test to fail.
// Mutants match source text, so editing a rule may require an update to mutant_test.go.
package family
