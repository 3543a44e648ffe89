// Package statedb stores a Region's state on one node as key-value rows in Pebble. It implements
// eventlog.StateMachine.
//
// It provides these guarantees:
//
//   - A log record, its row changes and the applied position are written in one atomic batch, so
//     recovery resumes at a record boundary.
//   - State is durable before a snapshot allows the Raft log to be truncated, and restoring a
//     snapshot is atomic.
//   - The first disk error is fatal (Config.Fatal) and is never returned to a client.
//   - Records form a hash chain, and a digest covers the state. Nodes detect divergence by
//     comparing digests, and [Verify] detects modified data.
//
// The store does not interpret rows: a [Domain] decodes records and applies their events. Apply
// does not fsync, because the durable Raft log replays anything lost in a crash.
//
// [Store.Get] and [Store.Scan] read the latest state, and a [View] reads a point-in-time state.
// Close the log and all views before the Store.
//
// # Terms
//
// A generation is one Pebble database; each snapshot restore creates a new one. A snapshot marker
// is a header-only snapshot that refers to the local state. A secret is wrapped key material. A
// Region's life is its recovery epoch, a counter that increases when the Region loses part of its
// log. Region time is the Region's adjustable clock, and the feature level is the version that
// gates formats during upgrades.
package statedb
