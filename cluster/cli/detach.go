package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/inherit"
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

	inherited []int // the caller's descriptors, which the detached process holds until it is ready
}

// beginDetached prepares the detached process, before it opens any file or starts another process.
func (p *processFlags) beginDetached() {
	syscall.CloseOnExec(p.readyFD) // or an init script's child could keep the pipe open
	p.inherited = inherit.Descriptors()
}

// register adds the flags to f. Their help calls what the command starts subject.
func (p *processFlags) register(f *pflag.FlagSet, subject string) {
	f.BoolVar(&p.detach, "detach", false, "run the "+subject+" in the background and return when it is ready")
	f.Int32Var(&p.exitWith, "exit-with", 0, "stop when the process with this `PID` ends, even if it is killed")
	f.IntVar(&p.readyFD, readyFlag, 0, "")
	f.Lookup(readyFlag).Hidden = true
}

// childStatus is the exit code of a child process that has printed its own error.
type childStatus int

func (s childStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// detach runs the same command line in a new session, and returns when that process is ready or
// has exited. Until then the process writes to this one's output, so its messages, errors and exit
// code are those of the command in the foreground. It also has this one's other descriptors, which a
// flag may name, as in --seed-file <(...). dataDir is empty for a temporary cluster.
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
	// The server inherits a duplicate. ExtraFiles would overwrite the caller's descriptor 3.
	readyFD, err := syscall.Dup(int(readyWriter.Fd()))
	readyWriter.Close()
	if err != nil {
		return err
	}
	server := &exec.Cmd{
		Path:        p.Path,
		Args:        append(append([]string{p.Name}, os.Args[1:]...), "--"+readyFlag+"="+strconv.Itoa(readyFD)),
		Stdout:      os.Stdout,
		Stderr:      os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if !term.IsTerminal(unix.Stdin) {
		server.Stdin = os.Stdin
	}
	err = server.Start()
	syscall.Close(readyFD) // the server has its own copy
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
// readyFD that it is ready. A server also stops if its data directory is deleted or replaced, because no command could
// stop it after that. One in the foreground does not watch a temporary directory, which no other cluster can take.
func (f *serveFlags) awaitShutdown(ctx context.Context, c *inprocess.Cluster) error {
	detached := f.readyFD != 0
	watches := detached || f.Dir != ""
	if !watches || ctx.Err() != nil {
		return c.Wait(ctx)
	}
	ctx, cancel := process.Supervisor(c.Dir).WatchDir(ctx)
	defer cancel()
	if detached {
		if err := f.reportReady(c.Dir); err != nil {
			return err
		}
	}

	waitErr := c.Wait(ctx)
	removed := process.Removed(ctx)
	if _, err := os.Stat(c.Dir.ClusterFile()); removed != nil && err == nil {
		os.Exit(exitFailed) // a graceful stop would write and delete the files of the cluster that is there now
	}
	return errors.Join(waitErr, removed)
}

// reportReady gives up the descriptors that a detached server has from its caller, and lets the command that
// started it return. The server's output goes to the supervisor's log from then on.
func (p *processFlags) reportReady(dir layout.Dir) error {
	err := errors.Join(
		reopen(os.DevNull, os.O_RDONLY, unix.Stdin),
		reopen(dir.SupervisorLog(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, unix.Stdout, unix.Stderr),
	)
	if err != nil {
		return err
	}
	for _, fd := range p.inherited {
		syscall.Close(fd)
	}

	report := os.NewFile(uintptr(p.readyFD), readyFlag)
	_, err = report.Write([]byte{0})
	return errors.Join(err, report.Close())
}

// reopen makes the descriptors fds refer to the file at path.
func reopen(path string, flag int, fds ...int) error {
	file, err := os.OpenFile(path, flag, 0o640)
	if err != nil {
		return err
	}
	for _, fd := range fds {
		err = errors.Join(err, unix.Dup2(int(file.Fd()), fd))
	}
	return errors.Join(err, file.Close())
}
