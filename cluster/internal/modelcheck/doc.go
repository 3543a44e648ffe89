// Package modelcheck is an explicit-state model checker for the replication protocol. It explores
// every interleaving of a few requests on one multi-Region key, and of the messages that they cause.
//
// The model has no rules of its own. keyengine.Decide makes every transition and API response,
// replication/relay decides which messages are sent and what a received message proposes, and
// protocol.Checker checks the invariants after every step.
//
// # Model
//
// A step writes at most one log record in one Region. It is a request, the delivery of a message, a
// handoff timeout, the end of a waiting period, or a restore from a backup. ReplicateKey and
// UpdatePrimaryRegion take two steps, because they precheck with the other Region, whose response
// may be lost.
//
// The network is a set: a message that was sent can arrive at any later time, repeatedly or never,
// and a key record can arrive without its key material. With [Config.Denials], a Region may deny
// the replica or the promotion that a key record asks of it, at any arrival, as its policies would.
// Time stands still and timers are nondeterministic steps, so equal histories give equal states.
//
// Convergence is checked from every state: the network drops all its messages, one fair schedule
// runs, and the checker's liveness properties must then hold. The search is breadth first, so a
// counterexample is a shortest one.
//
// # Bounds and omissions
//
// A search covers one key, [MaxRegions] Regions and [MaxCalls] requests. It leaves out:
//
//   - everything inside a Region, such as Raft, forwarding and stale reads;
//   - the reasons for a denial, such as policies and quotas, and a denial in the precheck, which
//     changes no state;
//   - Regions at different feature levels, and the key record fields that need a common level;
//   - signatures, automatic rotation and the expiry of imported material;
//   - the relay's queues, timers and acknowledgment cache. Every step uses a new Relay, as after a
//     leader election. The convergence check also assumes that anti-entropy finds every difference
//     and that no Region denies anything. Package cluster/sim tests long-lived relays.
//
// Two reductions keep the search small: obsolete messages are dropped, and a state is skipped if it
// differs from a visited one only in having fewer messages. With restores and forced promotions,
// the first is a heuristic. States are compared without their past key records and statuses, so
// invariants on that history are checked along one path to each state.
package modelcheck
