// Package live is the scenario backend for real nodes, either in a running cluster or inside the
// current process.
//
//	w := live.Running(c, false) // c is an open cluster
//	w, err := live.InProcess(ctx, live.Options{Nodes: 1})
//	defer w.Close()
//
// Both variants send signed HTTP requests like any client, and share the cluster's fault injection
// layer. In a running cluster, "kill" sends SIGKILL and "pause" sends SIGSTOP. An in-process node
// shuts down gracefully instead and cannot be paused. The broker stores no messages, so wiping it
// is modeled as a brief loss of all cross-Region traffic.
//
// Close removes the faults that the scenario injected, restarts killed nodes, and restores the replication
// settings and the faults that the scenario found. It does not turn the clock back. It also stops the nodes and the
// gateway that InProcess started.
package live
