// Package command runs a user's program under test, for `meridian explore` and `meridian chaos`. The
// program gets a process group of its own, and an environment that points it at a local endpoint.
package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// killGrace is the default time between SIGTERM and SIGKILL.
	killGrace = time.Second
	// MaxOutput is how many bytes an Exit keeps from the end of a command's output.
	MaxOutput = 4096
)

// An Exit describes how one execution of a command ended.
type Exit struct {
	Code     int     `json:"exitCode"` // -1 if a signal ended the command
	TimedOut bool    `json:"timedOut,omitempty"`
	Seconds  float64 `json:"seconds"`
	Output   string  `json:"output"` // the end of stdout and stderr

	// Only [Service.Run] sets these.
	Early   bool  `json:"exitedEarly,omitempty"` // this is the exit of a service that should have kept running
	Service *Exit `json:"service,omitempty"`     // if this is the exit of a load, that of its service
}

// Subject returns what has ended: "command", "service" or "load".
func (e Exit) Subject() string {
	switch {
	case e.Early:
		return "service"
	case e.Service != nil:
		return "load"
	}
	return "command"
}

// OK reports whether the command exited with 0 in time.
func (e Exit) OK() bool { return e.Code == 0 && !e.TimedOut && !e.Early }

// String returns a predicate such as "exited with code 1".
func (e Exit) String() string {
	switch {
	case e.TimedOut:
		return fmt.Sprintf("was still running after %.1f s", e.Seconds)
	case e.Code < 0:
		return "was killed by a signal"
	case e.Early:
		return fmt.Sprintf("exited early with code %d", e.Code)
	}
	return fmt.Sprintf("exited with code %d", e.Code)
}

// Shell returns the arguments that run a shell command.
func Shell(script string) []string { return []string{"/bin/sh", "-c", script} }

// Run executes a command, and kills its process group before it returns. The error is not nil only
// if the command cannot start or ctx is canceled.
func Run(ctx context.Context, argv, env []string, timeout time.Duration) (Exit, error) {
	if err := ctx.Err(); err != nil {
		return Exit{}, err
	}
	p, err := Start(argv, env, nil)
	if err != nil {
		return Exit{}, err
	}
	return p.Wait(ctx, timeout), ctx.Err()
}

// A Process is a running command. The caller must call either Wait or Stop, once.
type Process struct {
	cmd    *exec.Cmd
	start  time.Time
	end    time.Time     // valid once exited is closed
	exited chan struct{} // closed when the command's own process has exited
	pipe   *os.File
	tail   tail          // valid once copied is closed
	copied chan struct{} // closed when no process has the output open
}

// Start starts a command. Its stdout and stderr share a pipe, whose last part the Process keeps. If output is not
// nil, it also receives both as they are written.
func Start(argv, env []string, output io.Writer) (*Process, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close() // the command has its own copy
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = env
	cmd.Stdout, cmd.Stderr = w, w
	// A new session has no terminal, so a prompt fails instead of stopping the command.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	p := &Process{cmd: cmd, start: time.Now(), pipe: r, exited: make(chan struct{}), copied: make(chan struct{})}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	go func() {
		defer close(p.copied)
		// This ends when no process has the pipe open, or at the read deadline that is set once the command has ended.
		_, _ = io.Copy(io.MultiWriter(&p.tail, cmp.Or(output, io.Discard)), r)
	}()
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // ProcessState has the outcome
		p.end = time.Now()
	}()
	return p, nil
}

// Group returns the ID of the command's process group.
func (p *Process) Group() int { return p.cmd.Process.Pid }

// Running reports whether the command has not exited, and ctx is not done.
func (p *Process) Running(ctx context.Context) bool {
	select {
	case <-p.exited:
		return false
	default:
		return ctx.Err() == nil
	}
}

// UntilExit returns a context that is also done when the command exits.
func (p *Process) UntilExit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		select {
		case <-p.exited:
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// EndTime returns when the command exited. It is valid after Wait or Stop.
func (p *Process) EndTime() time.Time { return p.end }

// Wait waits until the command exits, and stops it after the timeout or when ctx is canceled.
func (p *Process) Wait(ctx context.Context, timeout time.Duration) Exit {
	select {
	case <-p.exited:
		return p.finish()
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	exit := p.Stop(context.WithoutCancel(ctx), killGrace)
	exit.TimedOut = true
	return exit
}

// Stop sends SIGTERM to the process group, and SIGKILL after grace or when ctx is canceled.
func (p *Process) Stop(ctx context.Context, grace time.Duration) Exit {
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	p.signal(syscall.SIGTERM)
	// A wrapper script may exit at once, while its child still shuts down and has the output open.
	for _, done := range []chan struct{}{p.exited, p.copied} {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return p.finish()
}

// finish kills the process group and returns the command's outcome.
func (p *Process) finish() Exit {
	defer p.pipe.Close()
	p.signal(syscall.SIGKILL)
	<-p.exited
	_ = p.pipe.SetReadDeadline(time.Now().Add(killGrace)) // a process may have left the group
	<-p.copied
	return Exit{
		Code:    p.cmd.ProcessState.ExitCode(),
		Seconds: p.end.Sub(p.start).Round(time.Millisecond).Seconds(),
		Output:  strings.ToValidUTF8(string(p.tail), "\uFFFD"),
	}
}

func (p *Process) signal(s syscall.Signal) {
	_ = syscall.Kill(-p.Group(), s) // fails if the group is already empty
}

// tail is a writer that keeps the last MaxOutput bytes.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = slices.Delete(*t, 0, max(0, len(*t)-MaxOutput))
	return len(p), nil
}

// LastLines returns the last n lines of output that are not blank.
func LastLines(output string, n int) []string {
	isBlank := func(line string) bool { return strings.TrimSpace(line) == "" }
	lines := slices.DeleteFunc(strings.Split(output, "\n"), isBlank)
	return lines[max(0, len(lines)-n):]
}
