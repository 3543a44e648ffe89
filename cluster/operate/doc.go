// Package operate creates and operates a Meridian cluster from its data directory. It manages one
// process per node, a supervisor, and the gateway (which routes requests to Regions).
//
//	c, err := operate.Open(dir, program, note)  // or Prepare, to create one
//	err = c.Detach(ctx)                         // or Supervise, in the foreground
//	err = c.Kill(ctx, "us-east-1/1")
//
// The coordinator host is the machine that holds the data directory with cluster.json. Remote nodes
// run on other machines and join with a token. A Region's life is its recovery epoch: a counter
// that increases with each restore or recovery. Region time is the adjustable clock behind key
// dates.
//
// The package guarantees that:
//
//   - Prepare creates the data directory completely or not at all, and only if every port is free.
//   - Nodes outlive the supervisor. The next supervisor adopts them by their PID files (see package
//     process). It restarts the gateway, but not a node that exited.
//   - Replace never reuses the ID of a node whose Raft votes or log were lost. It changes nothing
//     if the Region would lose its quorum, and running it again completes an interrupted
//     replacement.
//   - Down stops every process, with or without a supervisor.
//
// The package treats a node as a black box with a command line, a directory and ports. For
// read-only queries of a running cluster, see [Cluster.Client].
//
// Supervise stops its goroutines when its context is canceled. Other methods leave only goroutines
// that reap child processes.
package operate
