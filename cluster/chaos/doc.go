// Package chaos injects faults into a running cluster under client load and checks the recorded
// history for consistency violations, in the style of Jepsen.
//
//	c, stop, err := chaos.StartCluster(ctx, chaos.ClusterOptions{…}) // or operate.Open
//	defer stop()
//	report, err := chaos.Run(ctx, c, chaos.Options{Seed: 7, For: time.Minute})
//	err = report.WriteHTML(file)
//
// A [Schedule] lists faults and their start times. [GenerateSchedule] derives one from a seed, and
// [ParseSchedule] reads one from text. The seed also fixes each client's sequence of operations, but
// their number and results depend on the cluster.
//
// A run creates keys, applies the load and faults, heals every fault and waits for the Regions to
// converge. The checkers in package clients then examine the history. This package adds checks that
// Decrypt stayed available in every Region with a Raft quorum, that the Regions converged in time,
// and that replaying each node's event log reproduces its state. [Invariants] follows the event
// logs throughout.
//
// A run always heals its faults and restarts stopped nodes, even when interrupted, but it does not
// delete its keys or undo clock jumps. The report records when each fault was active and contains
// no key material. Run waits for all the goroutines that it starts.
package chaos
