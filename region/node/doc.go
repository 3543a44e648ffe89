// Package node assembles one node of a Region from its state store, Raft log, cross-Region message
// bus and network listeners. The request handling itself is in package region.
//
// [Node] opens, connects and closes the components. Three unexported types do the rest: adminAPI serves
// operators, auditor writes the audit log, and reloader follows cluster.json and the request quotas.
//
// A node process builds its [Config] from the cluster directory with [Load]. A test can substitute
// the network, disk, clock and key ring; the node is otherwise the same.
//
// Raft membership changes go through the leader's admin API, one node at a time. A new node joins
// as a non-voter with an empty log. It becomes a voter after it has caught up and has recorded its
// membership on disk.
//
// [Start] returns once every port is open. The node becomes ready later, when it has caught up with
// the leader. [Node.Close] transfers leadership, stops all goroutines and closes the files.
//
// # Terms
//
// A family is one multi-Region key, and its members are the primary and the replicas. A Region's
// life is its recovery epoch, which increases when the Region loses part of its log. Region time is
// the adjustable clock behind key dates. The feature level gates stored and wire formats during
// upgrades. The gateway routes requests to Regions.
package node
