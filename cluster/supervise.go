package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/process"
)

// Pace of the supervisor: how often it looks for the front door, and how long it waits at least between two starts.
const (
	watchEvery   = 200 * time.Millisecond
	restartEvery = time.Second
)

// Supervise starts what does not run, keeps the front door running, and records how nodes end, until ctx ends.
// Then it takes everything down. One supervisor works on a cluster at a time: ClaimSupervision says whether this is it.
func (c *Cluster) Supervise(ctx context.Context) error {
	if err := c.ClaimSupervision(); err != nil {
		return err
	}
	if err := c.checkStart(); err != nil { // nodes that run may go on
		return errors.Join(err, process.Supervisor(c.Dir).Release())
	}
	ctx, cancel := process.Supervisor(c.Dir).WhileThere(ctx)
	defer cancel()
	s := &supervisor{c: c}
	s.startNodes()
	s.children.Go(func() { c.keepClock(ctx) })
	s.children.Go(func() { c.keepMachines(ctx) })
	s.children.Go(func() { c.keepMembers(ctx) })
	s.children.Go(func() { c.keepBackups(ctx) })
	s.children.Go(func() { c.keepShredding(ctx) })
	s.keepFront(ctx)
	c.Note("taking everything down")
	stopped := c.stopAll()
	s.children.Wait()
	return cmp.Or(process.Removed(ctx), stopped)
}

// ErrSupervised is that another process supervises the cluster.
var ErrSupervised = errors.New("the cluster is supervised already")

// ClaimSupervision makes this process the supervisor; doing it twice is the same as once.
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

// supervisor is the parent of the processes it started.
type supervisor struct {
	c        *Cluster
	children sync.WaitGroup
}

// startNodes starts all nodes that do not live; those that do are adopted as they are. One that cannot start keeps no other down.
func (s *supervisor) startNodes() {
	for _, name := range s.c.File.Here() {
		cmd, err := s.c.spawn(name)
		if err != nil {
			s.c.Note("node %s does not start: %v", name, err)
		}
		if cmd != nil {
			s.children.Go(func() { s.reap(name, cmd) })
		}
	}
}

// reap waits for the end of a node and writes it down, unless another process has its place by then.
func (s *supervisor) reap(name string, cmd *exec.Cmd) {
	_ = cmd.Wait()
	code := cmd.ProcessState.ExitCode()
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		code = 128 + int(status.Signal())
	}
	s.c.Note("node %s (process %d) ended with code %d", name, cmd.Process.Pid, code)
	if err := s.c.node(name).NoteEnd(cmd.Process.Pid, code); err != nil {
		s.c.Note("node %s: cannot record its end: %v", name, err)
	}
}

// keepFront starts the front door whenever it does not live, until ctx ends.
func (s *supervisor) keepFront(ctx context.Context) {
	r := process.Front(s.c.Dir)
	var last time.Time
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		if !r.Lives() && time.Since(last) >= restartEvery {
			if !last.IsZero() {
				s.c.Note("the front door ended: starting it again")
			}
			last = time.Now()
			cmd, err := r.Start(s.c.Program)
			if err != nil {
				s.c.Note("cannot start the front door: %v", err)
			} else {
				s.children.Go(func() { _ = cmd.Wait() })
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
