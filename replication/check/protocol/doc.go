// Package protocol checks the invariants of the cross-Region replication protocol that
// keyengine/family implements. The [Invariant] constants are the authoritative list.
//
// A [Checker] checks one multi-Region key, given each Region's decisions in causal order. The
// simulation drives Checkers directly. An [Auditor] drives them from the event logs of real
// Regions:
//
//	a := protocol.New()
//	a.StartPass("us-east-1") // before reading new log records
//	err := a.AddRecord("us-east-1", seq, record)
//	a.EndPass("us-east-1") // on reaching the end of the log
//	report := a.Report()
//
// The logs share no clock, so the Auditor merges them in causal order: a decision triggered by a
// message is checked after the decision that sent the message. Any such order is a possible
// execution, and the invariants hold in all executions. A decision is deferred while the sender's
// log may still reveal its cause, and Report counts it as open.
//
// Some checks are relaxed in two cases. One is split brain, where operators fenced each side of a
// partition from the other. The other is an incomplete log, after a restore or while a Region is
// unreadable, which rules out checks on the simultaneous state of all Regions.
//
// Package clients checks client-visible responses, and `meridian verify` checks each node's state
// against its log. This package does no I/O, and its types are not safe for concurrent use.
//
// # Terms
//
// A family is one multi-Region key, and its members are its primary and replicas. The primary
// writes a versioned key record, and the other members report a numbered status to it. An
// incarnation distinguishes a re-created replica from a deleted one. An orphan is a deleted member
// that still holds key material that the family may need. A decision is the list of events that one
// command produced. A Region's life is its recovery epoch, which increases when it loses part of
// its log.
package protocol
