package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
)

// The supervisor checks the gateway every watchInterval, and restarts it at most once per
// restartInterval.
const (
	watchInterval   = 200 * time.Millisecond
	restartInterval = time.Second
)

// Supervise starts any stopped nodes, keeps the gateway running, records node exits and runs the
// background tasks. When ctx is canceled, it stops the whole cluster. It returns ErrSupervised if
// another process is the supervisor.
func (c *Cluster) Supervise(ctx context.Context) error {
	if err := c.ClaimSupervision(); err != nil {
		return err
	}
	err := c.lockAndCheckPorts(c.startPorts())
	if err == nil {
		err = c.claimMachines(ctx) // a copy's local nodes would have the Raft IDs of running ones
	}
	if err != nil { // leave running nodes untouched
		return errors.Join(err, process.Supervisor(c.Dir).Release())
	}
	ctx, cancel := process.Supervisor(c.Dir).WatchDir(ctx)
	defer cancel()
	overdue, killChildren := context.WithCancel(context.WithoutCancel(ctx))
	defer killChildren()
	s := &supervisor{c: c, overdue: overdue}
	s.startNodes()
	s.children.Go(func() { c.Maintain(ctx) })
	s.runGateway(ctx)
	if err := process.Removed(ctx); err != nil {
		// Each process exits by itself. The PID files are gone, or name those of another cluster.
		timer := time.AfterFunc(termTimeout, killChildren)
		defer timer.Stop()
		s.children.Wait()
		return err
	}

	if s.binaryGone() { // that cause of failures ends with this supervisor
		startfail.Clear(c.Dir)
	}
	c.Note("stopping the cluster")
	stopped := c.stopAll()
	s.children.Wait()
	return stopped
}

// Maintain runs the background tasks of a running cluster, such as scheduled backups, until ctx is canceled.
// Only the cluster's supervisor may call it.
func (c *Cluster) Maintain(ctx context.Context) {
	var tasks sync.WaitGroup
	tasks.Go(func() { c.runBackups(ctx) })
	// The others poll for nodes that started without a command of this process.
	if c.Program.Runner == nil || !nodenet.Supports(c.snapshot()) {
		tasks.Go(func() { c.runClockSync(ctx) })
		tasks.Go(func() { c.runRemoteSync(ctx) })
		tasks.Go(func() { c.runAdmission(ctx) })
	}
	tasks.Wait()
}

// ErrSupervised means that another process already supervises the cluster.
var ErrSupervised = errors.New("the cluster already has a supervisor")

// ClaimSupervision registers this process as the cluster's supervisor. It is idempotent.
func (c *Cluster) ClaimSupervision() error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	r := process.Supervisor(c.Dir)
	if p, ok := r.Find(); ok {
		if p.PID == syscall.Getpid() {
			return nil
		}
		return fmt.Errorf("%w: process %d", ErrSupervised, p.PID)
	}
	if err := c.releaseDead(); err != nil {
		return err
	}
	return r.Claim()
}

// supervisor starts and reaps the cluster's child processes.
type supervisor struct {
	c        *Cluster
	children sync.WaitGroup
	overdue  context.Context // done when the remaining children must be killed
}

// await waits for a child process to exit.
func (s *supervisor) await(cmd *exec.Cmd) {
	stop := context.AfterFunc(s.overdue, func() { _ = cmd.Process.Kill() })
	defer stop()
	_ = cmd.Wait() // ProcessState has the result
}

// startNodes starts all stopped local nodes and leaves running ones alone. A node that fails to
// start does not block the others.
func (s *supervisor) startNodes() {
	failed := map[string]string{}
	for _, name := range s.c.snapshot().LocalNodes() {
		cmd, err := s.c.spawn(name)
		if err != nil {
			s.c.Note("cannot start node %s: %v", name, err)
			failed[name] = err.Error()
		}
		if cmd != nil {
			s.c.recordEnd(faultlog.Stopped, name)
			s.c.recordEnd(faultlog.Paused, name)
			s.children.Go(func() { s.reap(name, cmd) })
		}
	}
	if len(failed) > 0 {
		startfail.RecordNodes(s.c.Dir, failed)
	}
}

// reap waits for a node's process to exit and records its exit code, unless the node has been
// restarted since.
func (s *supervisor) reap(name string, cmd *exec.Cmd) {
	s.await(cmd)
	code := cmd.ProcessState.ExitCode()
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		code = 128 + int(status.Signal())
	}
	s.c.Note("node %s (process %d) exited with code %d", name, cmd.Process.Pid, code)
	if err := s.c.node(name).RecordExit(cmd.Process.Pid, code); err != nil {
		s.c.Note("node %s: cannot record its exit status: %v", name, err)
	}
}

// runGateway starts the gateway and restarts it whenever it exits, until ctx is canceled.
func (s *supervisor) runGateway(ctx context.Context) {
	gateway := process.Gateway(s.c.Dir)
	var lastStart time.Time
	for {
		poll := wake.Tick(watchInterval) // a gateway that an earlier supervisor started must be polled
		var exited chan string           // receives how the process ended
		if !gateway.Alive() && time.Since(lastStart) >= restartInterval {
			if process.Removed(ctx) != nil {
				return
			}
			if !lastStart.IsZero() {
				s.c.Note("the gateway exited; restarting it")
			}
			lastStart = time.Now()
			cmd, err := gateway.Start(s.c.Program)
			if err != nil {
				s.reportUnstartedGateway(err)
			} else {
				poll = nil // this gateway is a child process, so Wait reports its exit
				exited = make(chan string, 1)
				s.children.Go(func() {
					s.await(cmd)
					exited <- cmd.ProcessState.String()
				})
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-poll:
		case state := <-exited:
			if process.Removed(ctx) != nil { // the gateway has noticed it first
				return
			}
			startfail.Record(s.c.Dir, startfail.Gateway, cmp.Or(startfail.LastError(s.c.Dir.GatewayLog()), state))
		}
	}
}

// binaryGone reports whether the binary from which the supervisor starts processes has been deleted.
func (s *supervisor) binaryGone() bool {
	_, err := os.Stat(s.c.Program.Path)
	return errors.Is(err, fs.ErrNotExist)
}

// reportUnstartedGateway reports that the gateway's process could not be created.
func (s *supervisor) reportUnstartedGateway(err error) {
	if s.binaryGone() {
		err = fmt.Errorf("%w; the supervisor's binary is gone, so stop the cluster and start it again", err)
	}
	s.c.Note("cannot start the gateway: %v", err)
	startfail.LogGatewayError(s.c.Dir, err)
	startfail.Record(s.c.Dir, startfail.Gateway, err.Error())
}
