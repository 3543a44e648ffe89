// Package region implements the KMS API on one node of a Region, which is one Raft group.
//
// Mutations are forwarded to the leader, which decides them and appends them to the event log with
// group commit. Reads and cryptographic operations are served from the node's applied state, by
// default after a read barrier (a read lease or ReadIndex). The leader also runs scheduled work,
// such as rotations and deletions, and cross-Region replication. Package keyengine defines the
// operations, statedb stores the state, and awsjson, forward and natsbus provide transport.
//
// [New] starts the background goroutines and [Region.Close] stops them.
//
// # Guarantees
//
//   - A mutation that returned success is in the Region's log. If its outcome is unknown, it is
//     retried under the same deduplication key, or the client gets an error that SDKs retry.
//   - At the default consistency level, a node never rejects a request because of stale state.
//   - Cryptographic operations do not wait for key usage to be logged. Usage is reported in the
//     background, within seconds at first and at least hourly. After a crash, package node
//     recovers the unreported usage from the audit log.
//
// # Terms
//
// A family is one multi-Region key: its primary and its replicas, which are the family's members. A
// handoff moves the primary to another Region. A Region's life is its recovery epoch: a counter
// that increases when the Region loses part of its log. Region time is the adjustable clock behind
// key dates. The feature level gates stored and wire formats during upgrades. A leaf is the
// position in the key ring's key tree whose key wraps one key material. A key manager is the HSM
// cluster or XKS proxy behind a custom key store.
//
// # Layout
//
// File names show where code belongs, and tests follow the same scheme:
//
//   - op_*.go: KMS operations. A new operation gets an entry in op_table.go.
//   - read_*.go: the read path: consistency levels, ReadIndex, read leases and caches.
//   - leader_*.go: work that only the leader does: group commit, granting leases and timers.
//   - auth_*.go: caller identity, condition keys and explanations of authorization decisions.
//   - material_*.go: generating, wrapping, caching and crypto-shredding key material.
//   - Other files are named by subject. Start with region.go, parts.go, dispatch.go and route.go.
package region
