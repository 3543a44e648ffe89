package cli

import (
	"os"
	"os/exec"
	"syscall"
)

// startWatchdog starts a shell that runs `meridian down` if this process dies before it calls dismiss. The shell
// waits for the end of a pipe that only this process holds. The nodes cannot watch for themselves, because they may
// be paused.
//
// The directory must be temporary. In one that a user chose, `down` could stop a cluster that was started afterwards.
func startWatchdog(dir string) (dismiss func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	shell := exec.Command("/bin/sh", "-c", `read line; exec "$0" down --data "$1"`, self, dir)
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // survives a SIGKILL to this process group
	if _, err := shell.StdinPipe(); err != nil {           // open until Wait
		return nil, err
	}
	if err := shell.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = shell.Process.Kill()
		_ = shell.Wait() // reports the signal
	}, nil
}
