// Package process finds, starts, signals and stops the operating system processes of a cluster.
//
// A cluster has one process per role: the supervisor, the gateway (which routes
// requests to Regions), and each node. Each role has a pid file in the data directory. A process
// matches a pid file only if its start time, and the role and data directory on its command line,
// also match, which guards against PID reuse.
//
//	node := process.Node(dir, "us-east-1/1")
//	if p, ok := node.Find(); ok {
//		err := node.Signal(p, syscall.SIGSTOP)
//	}
//
// The package does not parse cluster.json. Only [Role.WatchDir] and [Role.Hold] start goroutines.
package process
