package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// readyFlag is the hidden flag that tells a detached server on which descriptor to report that it is
// ready.
const readyFlag = "ready-fd"

// processFlags holds the flags of `serve` and `up` that concern the server's process.
type processFlags struct {
	detach   bool
	exitWith int32
	readyFD  int // see app.detach; 0 unless this is the detached process
}

// register adds the flags to f. Their help calls what the command starts subject.
func (o *processFlags) register(f *pflag.FlagSet, subject string) {
	f.BoolVar(&o.detach, "detach", false, "run the "+subject+" in the background and return when it is ready")
	f.Int32Var(&o.exitWith, "exit-with", 0, "stop when the process with this `PID` ends, even if it is killed")
	f.IntVar(&o.readyFD, readyFlag, 0, "")
	f.Lookup(readyFlag).Hidden = true
}

// childStatus is the exit code of a child process that has printed its own error.
type childStatus int

func (s childStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// detach runs the same command line in a new session, and returns when that process is ready or
// has exited. Until then the process writes to this one's output, so its messages, errors and exit
// code are those of the command in the foreground. dataDir is empty for a temporary cluster.
func (a *app) detach(cmd *cobra.Command, dataDir, rootKey string) error {
	p, err := process.ThisProgram()
	if err != nil {
		return err
	}
	// If the root key needs a passphrase, prompt now, because the new session has no terminal. The server
	// inherits the passphrase through the environment.
	if err := a.ensurePassphrase(dataDir, rootKey); err != nil {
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

// awaitShutdown blocks until ctx is canceled or the server fails. A detached server first reports on
// readyFD that it is ready. It also stops if its data directory is deleted, because no command could stop
// it after that.
func awaitShutdown(ctx context.Context, c *inprocess.Cluster, readyFD int) error {
	if readyFD == 0 || ctx.Err() != nil {
		return c.Wait(ctx)
	}
	if err := reportReady(c.Dir, readyFD); err != nil {
		return err
	}
	ctx, cancel := process.Supervisor(c.Dir).WatchDir(ctx)
	defer cancel()
	return errors.Join(c.Wait(ctx), process.Removed(ctx))
}

// reportReady moves a detached server's output to the supervisor's log, and lets the command that started
// it return.
func reportReady(dir layout.Dir, readyFD int) error {
	log, err := os.OpenFile(dir.SupervisorLog(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	err = errors.Join(unix.Dup2(int(log.Fd()), unix.Stdout), unix.Dup2(int(log.Fd()), unix.Stderr), log.Close())
	if err != nil {
		return err
	}
	report := os.NewFile(uintptr(readyFD), readyFlag)
	_, err = report.Write([]byte{0})
	return errors.Join(err, report.Close())
}
