// Package keyengine is the deterministic state machine for one Region's KMS keys. It validates and
// authorizes commands, turns them into events, and applies the events to the state.
//
// The Region's Raft leader calls [Decide] once per command against a [View] of the state. The
// resulting events are appended to the log, and every node applies them with [Evolve]. Decide does
// not modify the state and Evolve cannot fail. Neither reads a clock, randomness or anything other
// than its arguments:
//
//	decision, err := keyengine.Decide(view, facts, command)
//	for _, e := range decision.Events {
//		keyengine.Evolve(writer, place, e)
//	}
//
// The state is an ordered set of key-value rows (package rows); rows.go lists the layout. The f/
// rows hold each key's lifecycle state and the properties that it shares across Regions. The k/, a/
// and g/ rows hold the Region-local properties: description, policy, tags, aliases and grants.
// putFamily derives the o/ and t/ indexes and the key count from f/.
//
// Errors returned to clients are KMS API errors from package kmsapi. Every operation authorizes its
// caller against IAM policies, the key policy and grants (see [AuthRequest] and package policy). A
// nil Facts.Auth marks an internal request, which skips authorization but can reach only the keys
// of Facts.Caller's account.
//
// The package starts no goroutines. A View is safe for concurrent use if its rows are.
//
// # Terms
//
// A family is one multi-Region key across all Regions, and its members are the primary and the
// replicas. A single-Region key is a family of one. The primary replicates a versioned key record
// to the other members, which report their status back. An obligation is an update that a Region
// must still send. A handoff moves the primary to another Region.
//
// A Region's life is its recovery epoch, which increases when the Region loses part of its log.
// Region time is the adjustable clock behind key dates. The feature level gates stored and wire
// formats during upgrades. A leaf is a position in the key hierarchy (package keyring) whose key
// wraps one key material; destroying the leaf's key crypto-shreds that material.
package keyengine
