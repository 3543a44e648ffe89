// Package virtual is the deterministic simulation backend for scenarios. It runs all Regions in one
// goroutine in virtual time, so the same scenario and seed produce the same history.
//
//	w, err := virtual.New(virtual.Options{Seed: 1, Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 3})
//
// Each node runs the production code of package region (proposer, key engine and codec) with an
// in-memory store. Raft is replaced by package memlog, a model of a replicated log in which a node
// receives entries only while it reaches the leader. Cross-Region replication uses the production
// protocol of package relay, over a simulated network instead of the broker. The network delays each
// message and drops it if the link is partitioned on arrival. Messages are not encrypted: the sender
// unwraps key material and the receiver wraps it again.
//
// Requests are signed and pass through the production API handler (package awsjson), without a
// socket. Audit records and access explanations work as on a real node.
//
// Time advances by one tick in RunInterval, and by larger steps in Advance. Requests take no virtual time.
//
// A family is one multi-Region key: its primary and its replicas. A life is a Region's recovery epoch.
//
// The package uses no disk or sockets and compiles to WebAssembly. It starts goroutines only for
// external key store proxies.
package virtual
