// Package process finds, starts, signals and stops the operating system processes of a cluster.
//
// A cluster has one process per role: the supervisor, the gateway (which routes
// requests to Regions), and each node. Each role has a pid file in the data directory. Its process holds a
// lock on that file, which the kernel releases at any exit, so a held lock proves that the process lives.
//
// A free lock proves nothing: earlier releases hold none, and some file systems hide it from other processes. Nor
// does the lock of another container count. The process's start time, and the role and data directory on its command
// line, must then match instead, so a reused PID is never taken for the role's.
//
//	node := process.Node(dir, "us-east-1/1")
//	if p, ok := node.Find(); ok {
//		err := node.Signal(p, syscall.SIGSTOP)
//	}
//
// The package does not parse cluster.json. Only [Role.WatchDir] and [Role.Hold] start goroutines.
package process
