// Package process finds, starts, signals and stops the operating system processes of a cluster.
//
// A cluster has one process per role: the supervisor, the gateway (which routes
// requests to Regions), and each node. Each role has a pid file in the data directory. Its process holds a
// lock on that file, which the kernel releases at any exit, so a reused PID is never taken for the role's.
//
// If an earlier release or another container wrote the file, the lock is no evidence. The process's start time,
// and the role and data directory on its command line, must then match instead.
//
//	node := process.Node(dir, "us-east-1/1")
//	if p, ok := node.Find(); ok {
//		err := node.Signal(p, syscall.SIGSTOP)
//	}
//
// The package does not parse cluster.json. Only [Role.WatchDir] and [Role.Hold] start goroutines.
package process
