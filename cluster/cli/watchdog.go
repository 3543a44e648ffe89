package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/internal/inherit"
)

// startWatchdog starts a shell that stops the cluster in dir and deletes it, if this process dies before it calls
// dismiss. The shell waits for the end of a pipe that only this process holds. The nodes cannot watch for
// themselves, because they may be paused.
//
// The directory must come from datadir.NewTemp, because its parent is deleted too.
func startWatchdog(dir string) (dismiss func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	const script = `read line; "$0" down --data "$1"; command -p rm -rf -- "$1"; command -p rmdir -- "$2"`
	shell := exec.Command("/bin/sh", "-c", script, self, dir, filepath.Dir(dir))
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // survives a SIGKILL to this process group
	if _, err := shell.StdinPipe(); err != nil {           // open until Wait
		return nil, err
	}
	inherit.Withhold(shell)
	if err := shell.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = shell.Process.Kill()
		_ = shell.Wait() // reports the signal
	}, nil
}
