// Package replication replicates multi-Region keys between Regions. It is the I/O driver for the
// state machine in package relay, which decides what to send and when. Package family holds the
// rules that change a key's state.
//
// A family is one multi-Region key, and its members are the primary and the replicas. The primary
// sends a versioned key record to the other members, and each of them reports its status to the
// primary. A peer is another Region. A Region's life is its recovery epoch: a counter that
// increases when the Region loses part of its log.
//
// A [Relay] runs on a Region's Raft leader. It derives pending messages from the applied state, so
// there is no outbox, and resends each until the peer acknowledges that it was applied.
// Anti-entropy repairs anything else; it runs when a link comes up, after a leader change, and
// every minute. Two Regions with a working link therefore converge despite lost, duplicated,
// delayed or reordered messages. Delivery order and latency are not guaranteed.
//
// The [Bus] is untrusted. Every message is signed by its Region, and every response includes the
// hash of its request. Key material is encrypted to the destination Region with HPKE, and is
// rewrapped under that Region's key ring before it is proposed to the log.
//
//	r := replication.New(config)
//	r.Start(term)      // this node became the leader
//	r.Changed(at, ref) // a key's state changed
//	r.Stop()           // this node lost leadership
//
// Between Start and Stop, one goroutine steps the state machine and a bounded number of others
// perform its I/O. Stop waits for all of them and for running request handlers.
package replication
