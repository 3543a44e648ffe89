package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
)

// readyFlag is the hidden flag that tells a detached `serve` on which descriptor to report that it is
// ready.
const readyFlag = "ready-fd"

// childStatus is the exit code of a child process that has printed its own error.
type childStatus int

func (s childStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// detachServe runs the same command line in a new session, and returns when that process is ready or
// has exited. Until then the process writes to this one's output, so its messages, errors and exit
// code are those of a `serve` in the foreground.
func (a *app) detachServe(cmd *cobra.Command, o *serveFlags) error {
	p, err := process.ThisProgram()
	if err != nil {
		return err
	}
	// If the root key needs a passphrase, prompt now, because the new session has no terminal. The server
	// inherits the passphrase through the environment.
	if err := a.ensurePassphrase(a.serveDataDir(cmd, o), o.RootKey); err != nil {
		return err
	}
	readyReader, readyWriter, err := os.Pipe()
	if err != nil {
		return err
	}
	defer readyReader.Close()
	server := &exec.Cmd{
		Path:        p.Path,
		Args:        append(append([]string{p.Name}, os.Args[1:]...), "--"+readyFlag+"=3"),
		Stdout:      os.Stdout,
		Stderr:      os.Stderr,
		ExtraFiles:  []*os.File{readyWriter}, // descriptor 3
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	err = server.Start()
	readyWriter.Close() // the server has its own copy
	if err != nil {
		return fmt.Errorf("start the server: %w", err)
	}
	// Until the server is ready, interrupting this command also stops the server.
	stopForwarding := context.AfterFunc(cmd.Context(), func() { _ = server.Process.Signal(syscall.SIGTERM) })
	// The server writes one byte when it is ready. If it exits first, the pipe closes and the read fails.
	n, _ := readyReader.Read(make([]byte, 1))
	if n == 1 {
		interrupted := !stopForwarding() // if so, SIGTERM is on its way: wait for the exit below
		if !interrupted {
			return nil
		}
	}
	err = server.Wait()
	if code := server.ProcessState.ExitCode(); code > 0 {
		return childStatus(code)
	}
	return errors.Join(errors.New("the server stopped before it was ready"), err)
}

// awaitShutdown blocks until ctx is canceled or the server fails. A detached server first moves its
// output to the supervisor's log and reports on readyFD that it is ready. It also stops if its data
// directory is deleted, because no command could stop it after that.
func awaitShutdown(ctx context.Context, c *inprocess.Cluster, readyFD int) error {
	if readyFD == 0 || ctx.Err() != nil {
		return c.Wait(ctx)
	}
	log, err := os.OpenFile(c.Dir.SupervisorLog(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	err = errors.Join(unix.Dup2(int(log.Fd()), unix.Stdout), unix.Dup2(int(log.Fd()), unix.Stderr), log.Close())
	if err != nil {
		return err
	}
	report := os.NewFile(uintptr(readyFD), readyFlag)
	_, err = report.Write([]byte{0})
	if err := errors.Join(err, report.Close()); err != nil {
		return err
	}
	ctx, cancel := process.Supervisor(c.Dir).WatchDir(ctx)
	defer cancel()
	return errors.Join(c.Wait(ctx), process.Removed(ctx))
}
