// Package raftlog implements eventlog.Log on hashicorp/raft and raft-boltdb.
//
// It adds these guarantees to the eventlog.Log contract:
//
//   - When Append succeeds, the entry is durable on a majority of the nodes.
//   - A node reports itself as leader only after a barrier in its term, so its state includes every
//     entry of earlier terms.
//   - A received snapshot becomes visible only after the state machine has validated all of it.
//   - A node whose log is missing, or ends before its applied state, fails to start with
//     [ErrLostDisk]. A node that forgot a vote or an entry could cause committed data to be lost.
//   - The first failed or hung log write is fatal (Config.Fatal), because the disk's contents are
//     unknown after a failed fsync.
//   - A leader whose disk stalls stops its heartbeats, so that the other nodes elect a successor,
//     unless their disks are too slow for an election.
//
// The package treats entries as opaque and never retries an append. The caller owns the transport's
// listener, although Raft closes the transport.
//
// A node's own snapshots are usually markers: a few hundred bytes that refer to the state already
// on its disk. A full snapshot is generated only when a follower needs one.
//
// To shut down, call [Log.Transfer], then [Log.Close], and then close the state machine. Close
// stops all goroutines.
package raftlog
