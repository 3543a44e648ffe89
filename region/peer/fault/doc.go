// Package fault injects network faults into a cluster's real connections: Raft, node-to-node RPCs
// and NATS.
//
// Each node has a Layer that wraps the connections it dials; the dialing side enforces every rule.
// Separate processes and in-process tests use the same Layer.
//
//   - A partition is a black hole: it returns no errors. Bytes in both directions are buffered up
//     to a limit, after which Write blocks as on a full socket. Dials block, and deadlines still
//     apply. When the partition heals, the buffered bytes are delivered in order.
//   - A delay preserves byte order and throughput. It ends with its rule, also for queued bytes.
//   - A connection without a rule adds little overhead to each call.
//
// Like TCP, this package never drops or duplicates bytes within a connection. Drop and duplicate
// rules apply to whole NATS messages (see Fate) and reset RPC connections (see RPCDialer).
//
// Create one Layer per node with New, and Set its rules before the first dial. Use Dialer for NATS
// and RPCDialer for Raft and RPCs.
//
// A connection affected by a rule has up to two goroutines, which exit when it is closed. A Layer
// has none.
package fault
