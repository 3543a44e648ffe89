// Package rebirth implements disaster recovery for a Region, from the nodes that survived a loss of
// quorum or from a backup.
//
// [Extract] reads a snapshot from a stopped node; a backup is already a snapshot. [Prepare] replays
// the snapshot's event log into a new state, and [Install] writes that state into each node's new
// directory.
//
// The old directories are not modified. All nodes start from the same state, in a new Raft group
// and with new IDs, so a lost node that returns can neither join nor outvote them.
//
// Package operate manages the processes, cluster.json and the key ring files. The first leader of
// the recovered Region starts the new life (recovery epoch) that cluster.json specifies. No
// goroutine outlives a call.
package rebirth
