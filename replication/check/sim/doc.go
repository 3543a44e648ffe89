// Package sim is a deterministic simulation test of the cross-Region replication protocol.
//
// A seed determines everything: client and operator commands, message loss, duplication, delay and
// reordering, one-way partitions, Region outages, deposed leaders that keep running, message broker
// data loss, and messages that arrive without key material. Half of the seeds combine all faults,
// heal them and require convergence, some of them first while a primary's Region stays lost. The others
// inject only isolated faults and require fast convergence with few messages.
// Package replication/check/protocol checks every decision.
//
// Each Region is modeled as one atomic log, which is the abstraction that its Raft group provides.
// The protocol code is the production code: keyengine/family decides state changes and
// replication/relay drives replication. This package simulates the network, the log and time. It
// does not simulate a Region's internals or forged messages. Aliases, policies, tags and grants
// appear only in its tests, which replay histories through the key engine.
//
//	report := sim.Run(ctx, sim.Options{Seeds: 10000})
//	for _, f := range report.Failures { sim.Trace(f.Seed, opts, os.Stdout) }
//
// Run starts Options.Workers goroutines and waits for them. Each seed runs on one goroutine and is
// exactly reproducible.
//
// A family is one multi-Region key, and its members are its primary and replicas. A Region's life
// is its recovery epoch, which increases when the Region is restored from a backup.
package sim
