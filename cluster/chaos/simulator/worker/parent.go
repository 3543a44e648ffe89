package main

import (
	"os"
	"syscall"
)

// exitWithParent ends this process and removes its directory when standard input is closed. The parent holds the
// other end of that pipe until the worker has exited, so this happens only if the parent was killed.
func exitWithParent(dir string) {
	for {
		_, err := syscall.Read(syscall.Stdin, make([]byte, 1)) // package os would involve the simulated scheduler
		if err != syscall.EINTR {
			break
		}
	}
	// Replacing the process stops the nodes at once. They would crash, or write new files, during os.RemoveAll.
	_ = syscall.Exec("/bin/rm", []string{"rm", "-rf", "--", dir}, nil)
	os.Exit(1)
}
