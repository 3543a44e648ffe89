// Package membership adds, removes and replaces the nodes of a Region, keeping the Region's Raft
// configuration, cluster.json and the node directories consistent with each other.
//
// The coordinator host is the machine that holds cluster.json. A [Manager] runs on that host. Other
// machines call [Join] to receive a node from it. A Region's life is its recovery epoch.
//
// Every membership command is built from four steps. Each step first checks the current state, so
// rerunning an interrupted command resumes it.
//
//	add      provision, admit
//	replace  provision, admit
//	remove   evict, unregister
//	invite   provision, admit; evict and unregister if the node does not become ready
//	join     provision if the machine has no node or lost it; the supervisor admits
//
// Two invariants fix the order. First, a node ID is never reused with another Raft log, or the node
// could vote twice in a term: only provision generates IDs, one per new directory. Second, nodes
// accept connections only from peers in cluster.json, so every voter must be listed there:
// provision precedes admit, and evict precedes unregister and any change of ID.
package membership
