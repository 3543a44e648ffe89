package operate

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Timeouts for node operations.
const (
	startTimeout      = 30 * time.Second // for a started node to respond
	shutdownTimeout   = 15 * time.Second // for a graceful shutdown
	termTimeout       = 10 * time.Second // for a process to exit after SIGTERM
	pauseTimeout      = 10 * time.Second // for a process to stop after SIGSTOP
	adminTimeout      = 2 * time.Second  // for one admin request
	pauseProbeTimeout = adminTimeout / 8 // for the first check of a remote pause; doubles on failure
)

// Start starts or resumes the named nodes and waits until each is ready, or merely healthy if it is
// isolated or its Region has no quorum. One failure does not stop the other nodes from starting. The error
// includes repair advice.
func (c *Cluster) Start(ctx context.Context, names ...string) error {
	if err := c.admitStart(ctx); err != nil {
		return err
	}
	var failed error
	var started []string
	for _, name := range names {
		if err := c.startOne(ctx, name); err != nil {
			failed = errors.Join(failed, err)
		} else {
			started = append(started, name)
		}
	}
	failed = errors.Join(failed, c.awaitNodes(ctx, started))
	c.recordStarted(started) // in the fault history, the running ones no longer count as stopped
	if failed != nil {
		return c.withAdvice(ctx, failed, names...)
	}
	// Users can advance the cluster's clock. Let a Region catch up on an advance that it missed while it was down.
	var regions []string
	for _, name := range started {
		if region := layout.RegionOf(name); !slices.Contains(regions, region) {
			regions = append(regions, region)
		}
	}
	if err := c.syncClocks(ctx, regions...); err != nil {
		c.Note("could not advance the clock of %s yet: %v", strings.Join(regions, ", "), err)
	}
	return nil
}

// startOne starts or resumes a node without waiting for readiness.
func (c *Cluster) startOne(ctx context.Context, name string) error {
	if c.paused(ctx, name) {
		c.Note("node %s was paused: resuming it", name)
		if err := c.Resume(ctx, name); err != nil {
			return err
		}
	}
	if c.isRemote(name) { // a remote node is started by its own machine
		return nil
	}
	if n, ok := c.snapshot().Node(name); ok && !c.node(name).Alive() {
		// An orphaned process could otherwise pass this node's health check.
		if err := c.lockAndCheckPorts(nodePorts(*n)); err != nil {
			return err
		}
	}
	return c.launch(ctx, name)
}

// isRemote reports whether a node runs on another machine.
func (c *Cluster) isRemote(name string) bool {
	n, ok := c.snapshot().Node(name)
	return ok && n.Remote
}

// isDialError reports whether err is a failure to connect, meaning that the node or its machine is
// down or unreachable.
func isDialError(err error) bool {
	var failed *net.OpError
	return errors.As(err, &failed) && failed.Op == "dial"
}

func (c *Cluster) paused(ctx context.Context, name string) bool {
	if c.isRemote(name) {
		s, err := c.Client().NodeStatus(ctx, name)
		return err == nil && s.Paused
	}
	p, ok := c.node(name).Find()
	return ok && p.Paused
}

// stopRemote stops a remote node and waits until its process has exited. A changed start time
// counts as an exit, because the machine may restart the node immediately.
func (c *Cluster) stopRemote(
	ctx context.Context, name string, end func(*adminapi.Client, context.Context) error,
) error {
	before, err := c.remoteStatus(ctx, name)
	if errors.Is(err, syscall.ECONNREFUSED) {
		c.Note("remote node %s is not running", name)
		return nil
	}
	if isDialError(err) { // not an error, because scripts stop the nodes of machines that are off
		c.Note("warning: remote node %s does not respond. Unless its machine is off, it may still be running: %v",
			name, err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: remote node %s may still be running; stop it on its machine: %w", ErrUnknown, name, err)
	}
	return c.remoteAction(ctx, name, "stop", end, func() bool {
		now, err := c.Client().NodeStatus(ctx, name)
		restarted := err == nil && !now.Paused && now.StartedAt != before.StartedAt
		return isDialError(err) || restarted
	})
}

// remoteStatus returns a remote node's status. It waits for a node that accepts connections but is slow to respond,
// because no signal can reach that node instead.
func (c *Cluster) remoteStatus(ctx context.Context, name string) (status adminapi.Status, err error) {
	process.Poll(shutdownTimeout, func() bool {
		status, err = c.Client().NodeStatus(ctx, name)
		slow := errors.Is(err, context.DeadlineExceeded) && !isDialError(err)
		return !slow || ctx.Err() != nil
	})
	return status, err
}

// remoteAction sends an admin request to a remote node and polls until done reports that it took
// effect.
func (c *Cluster) remoteAction(
	ctx context.Context, name, verb string, act func(*adminapi.Client, context.Context) error, done func() bool,
) error {
	node, err := adminapi.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return err
	}
	reqCtx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	if err := act(node, reqCtx); err != nil {
		return fmt.Errorf("%s node %s on its machine: %w", verb, name, err)
	}
	if !process.Poll(shutdownTimeout, done) {
		return fmt.Errorf("%w: %s remote node %s: timed out waiting for the request to take effect",
			ErrUnknown, verb, name)
	}
	return nil
}

// setRemotePaused pauses or resumes a remote node.
func (c *Cluster) setRemotePaused(ctx context.Context, name string, paused bool) error {
	verb, act := "resume", (*adminapi.Client).Resume
	if paused {
		verb, act = "pause", requestPause
	}
	before, err := c.remoteStatus(ctx, name)
	switch {
	case err != nil:
		return fmt.Errorf("%w: remote node %s does not respond: cannot %s it", ErrUnknown, name, verb)
	case before.Paused == paused:
		return nil
	}
	timeout := pauseProbeTimeout
	return c.remoteAction(ctx, name, verb, act, func() bool {
		// A process that is pausing may accept the request and never respond.
		pollCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		now, err := c.Client().NodeStatus(pollCtx, name)
		if err != nil {
			timeout *= 2
		}
		return err == nil && now.Paused == paused
	})
}

// requestPause asks a remote node to pause. A timeout is not an error, because the node may be
// suspended before it has sent its response. The caller must check the node's status.
func requestPause(node *adminapi.Client, ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	err := node.Pause(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

// spawn starts a node's process, or returns a nil command if it is already running. The caller must
// call Wait on the command to reap the process.
func (c *Cluster) spawn(name string) (*exec.Cmd, error) {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	r := c.node(name)
	if r.Alive() {
		return nil, nil
	}
	// Re-create a lost directory, so that the node can start and log how to replace it.
	if err := os.MkdirAll(string(c.Dir.Node(name)), 0o700); err != nil {
		return nil, err
	}
	// Remove the previous process's exit status, which would be mistaken for the new one's.
	if err := os.Remove(c.Dir.Node(name).Exit()); err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	return r.Start(c.Program)
}

// launch starts a node that may outlive the caller, and reaps the process in the background. In
// single-process mode it delegates to the node runner.
func (c *Cluster) launch(ctx context.Context, name string) error {
	if runner := c.Program.Runner; runner != nil {
		return runner.StartNode(ctx, name)
	}
	cmd, err := c.spawn(name)
	if cmd != nil {
		go func() { _ = cmd.Wait() }() // the node records its own exit status
	}
	return err
}

// awaitNodes waits concurrently for the named nodes to start, and joins their errors.
func (c *Cluster) awaitNodes(ctx context.Context, names []string) error {
	failed := make([]error, len(names))
	var g errgroup.Group
	for i, name := range names {
		g.Go(func() error {
			failed[i] = c.awaitNode(ctx, name)
			return nil
		})
	}
	_ = g.Wait() // errors are collected in failed
	return errors.Join(failed...)
}

// awaitNode polls a starting node until it is ready, for at most startTimeout. It fails at once if a
// local node exits or is sealed, that is, waiting for the secret that decrypts its root key.
func (c *Cluster) awaitNode(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	n, ok := c.snapshot().Node(name)
	if !ok { // possibly removed by a concurrent call
		return fmt.Errorf("%w: node %s is not in the cluster", ErrUsage, name)
	}
	faultDeadline := time.Now().Add(startTimeout - time.Second) // after a fault, the node must still catch up
	for backoff := client.NewBackoff(); ; {
		if n.Remote {
			if s, err := c.Client().NodeStatus(ctx, name); err == nil && s.Ready {
				return nil
			}
			if backoff.Wait(ctx) != nil {
				return fmt.Errorf("%w: node %s is not ready%s: start it on its machine, %s, "+
					"with `meridian join` or `meridian node --name %s`",
					ErrUnknown, name, c.faultHint(layout.RegionOf(name)), n.Host(), name)
			}
			continue
		}
		path := "/_meridian/ready"
		if c.markedJoining(name) || !c.canReachLeader(ctx, name, faultDeadline) {
			// Readiness requires a leader and Raft membership, so check only liveness.
			path = "/_meridian/health"
		}
		if !c.node(name).Alive() {
			return advice.InLog(fmt.Errorf("node %s exited during startup:\n%s", name, c.node(name).LogTail()))
		}
		if c.probe(ctx, n.KMS, path) {
			return nil
		}
		if c.sealed(name) {
			return fmt.Errorf("%w: node %s is running but sealed: run `meridian unseal`", ErrUnknown, name)
		}
		if backoff.Wait(ctx) != nil {
			return fmt.Errorf("%w: node %s is running but does not respond%s; see `meridian logs %s`",
				ErrUnknown, name, c.faultHint(layout.RegionOf(name)), name)
		}
	}
}

// faultHint returns a message suffix that names the injected faults inside the Regions, if there are any.
func (c *Cluster) faultHint(regions ...string) string {
	return linkfault.Inside(c.Dir, regions...).Hint()
}

// canReachLeader reports whether a node's Region can have a leader from which no fault separates it. It ignores
// the faults that are awaited until the deadline.
func (c *Cluster) canReachLeader(ctx context.Context, name string, deadline time.Time) bool {
	region := layout.RegionOf(name)
	faults := linkfault.Inside(c.Dir, region).NotAwaited(deadline)
	candidates := c.electable(region, faults)
	reachable := slices.DeleteFunc(slices.Clone(candidates), func(n string) bool { return faults.Separate(name, n) })
	if len(reachable) == 0 {
		return false
	}
	r, ok := c.snapshot().Region(region)
	if !ok || len(reachable) == len(candidates) {
		return true
	}
	leader, _ := client.LeaderOf(c.Client().Statuses(ctx, r))
	return leader == "" || !faults.Separate(name, leader)
}

// hasQuorum reports whether a Region can elect a leader, given its running nodes and faults. It ignores the faults
// that are awaited for pushTimeout.
func (c *Cluster) hasQuorum(region string) bool {
	faults := linkfault.Inside(c.Dir, region).NotAwaited(time.Now().Add(pushTimeout))
	return len(c.electable(region, faults)) > 0
}

// electable returns the nodes that can win an election in a Region. Remote nodes are assumed to be running.
func (c *Cluster) electable(region string, faults linkfault.Faults) []string {
	r, ok := c.snapshot().Region(region)
	if !ok {
		return nil
	}
	var running []string
	voters := 0
	for _, node := range r.Voters() {
		if c.markedJoining(node.Name) {
			continue
		}
		voters++
		if node.Remote || c.node(node.Name).Running() {
			running = append(running, node.Name)
		}
	}
	return faults.Electable(running, voters)
}

// markedJoining reports whether a node's node.json says that it has not yet joined its Raft group.
func (c *Cluster) markedJoining(name string) bool {
	f, err := layout.ReadNode(c.Dir.Node(name))
	return err == nil && f.Joining
}

// probe reports whether an HTTP GET of path at addr returns 200 OK.
func (c *Cluster) probe(ctx context.Context, addr, path string) bool {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return false
	}
	transport := network.HTTP(c.Program.Network)
	transport.DisableKeepAlives = true
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Kill terminates the named nodes immediately with SIGKILL, simulating a crash.
func (c *Cluster) Kill(ctx context.Context, names ...string) error {
	c.recordDown(faultlog.Stopped, "killed", names)
	defer c.recordEnd(faultlog.Paused, names...)
	for _, name := range names {
		if c.isRemote(name) {
			if err := c.stopRemote(ctx, name, (*adminapi.Client).Kill); err != nil {
				return err
			}
			continue
		}
		if err := c.terminate(ctx, name, nil); err != nil {
			return err
		}
	}
	return nil
}

// Stop shuts the named nodes down gracefully; a leader transfers leadership first. A node that does
// not exit in time is killed.
func (c *Cluster) Stop(ctx context.Context, names ...string) error {
	c.recordDown(faultlog.Stopped, "stopped", names)
	defer c.recordEnd(faultlog.Paused, names...)
	var g errgroup.Group
	for _, name := range names {
		g.Go(func() error {
			if c.isRemote(name) {
				return c.stopRemote(ctx, name, (*adminapi.Client).Shutdown)
			}
			return c.terminate(ctx, name, func(r process.Role, p process.Process) bool {
				return c.requestShutdown(ctx, name, r, p) || r.Terminate(p, termTimeout)
			})
		})
	}
	return g.Wait()
}

// terminate stops a local node by calling graceful, and falls back to SIGKILL if graceful is nil or
// fails. It removes the PID file, which marks the node as stopped rather than crashed.
func (c *Cluster) terminate(ctx context.Context, name string, graceful func(process.Role, process.Process) bool) error {
	r := c.node(name)
	p, ok := r.Find()
	if p.WholeCluster {
		return c.Program.Runner.EndNode(ctx, name, graceful == nil)
	}
	stopped := !ok || (graceful != nil && graceful(r, p))
	if !stopped {
		if err := kill(r, p, "node "+name); err != nil {
			c.recordStarted([]string{name}) // the fault history already lists it as stopped
			return err
		}
	}
	return c.release(r)
}

// release removes the PID file of an exited process. It takes the directory lock to wait for a
// supervisor that is still recording the exit status, so the caller may then delete the node's
// directory.
func (c *Cluster) release(r process.Role) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	return r.Release()
}

// requestShutdown asks a node over its admin socket to shut down, and reports whether it exited in
// time.
func (c *Cluster) requestShutdown(ctx context.Context, name string, r process.Role, p process.Process) bool {
	if p.Paused && r.Signal(p, syscall.SIGCONT) != nil {
		return false
	}
	node, err := adminapi.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	return node.Shutdown(ctx) == nil && r.Await(p, shutdownTimeout)
}

// Restart stops and starts the named nodes, one at a time.
func (c *Cluster) Restart(ctx context.Context, names ...string) error {
	if err := c.admitStart(ctx); err != nil {
		return err
	}
	for _, name := range names {
		if err := c.Stop(ctx, name); err != nil {
			return err
		}
		if err := c.Start(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// Pause suspends the named nodes with SIGSTOP. Their connections stay open, but they do not
// respond.
func (c *Cluster) Pause(ctx context.Context, names ...string) error {
	if err := c.checkPausable(names); err != nil {
		return err
	}
	c.recordDown(faultlog.Paused, "paused", names)
	for _, name := range names {
		if c.isRemote(name) {
			if err := c.setRemotePaused(ctx, name, true); err != nil {
				return err
			}
			continue
		}
		r := c.node(name)
		p, ok := r.Find()
		if !ok {
			return errkind.Conflict.Errorf("cannot pause node %s: it has just exited", name)
		}
		if err := r.Signal(p, syscall.SIGSTOP); err != nil {
			return fmt.Errorf("pause node %s: %w", name, err)
		}
		if !process.Poll(pauseTimeout, func() bool { now, ok := r.Find(); return !ok || now.Paused }) {
			return fmt.Errorf("%w: node %s did not pause after SIGSTOP", ErrUnknown, name)
		}
	}
	return nil
}

// checkPausable returns an error if a local node in names has no process of its own.
func (c *Cluster) checkPausable(names []string) error {
	for _, name := range names {
		p, ok := c.node(name).Find()
		switch {
		case c.isRemote(name):
		case !ok:
			return errkind.Conflict.Errorf("cannot pause node %s: it is not running", name)
		case p.WholeCluster:
			return fmt.Errorf("%w: cannot pause %s, because all nodes share one process: use `meridian kill` or "+
				"`meridian partition`, or run one process per node with `meridian up`", ErrUsage, name)
		}
	}
	return nil
}

// Resume continues paused nodes with SIGCONT. They obey the stored faults and replication settings at once (see
// package changemark). Resume also sends those, which wakes idle connections.
//
// One failure does not keep the other nodes paused. The error describes every failure, but wraps only the first,
// which thus decides the exit code.
func (c *Cluster) Resume(ctx context.Context, names ...string) error {
	var failures []error
	var resumed []string
	for _, name := range names {
		if err := c.resumeOne(ctx, name); err != nil {
			failures = append(failures, err)
			continue
		}
		c.recordEnd(faultlog.Paused, name)
		resumed = append(resumed, name)
	}
	if err := errors.Join(c.pushFaults(ctx, resumed), c.pushReplicationSettings(ctx, resumed)); err != nil {
		failures = append(failures, err)
	}

	if len(failures) > 1 {
		return fmt.Errorf("%w\n%v", failures[0], errors.Join(failures[1:]...))
	}
	return errors.Join(failures...)
}

func (c *Cluster) resumeOne(ctx context.Context, name string) error {
	if c.isRemote(name) {
		_, _ = c.connectSynced(ctx, name) // Resume sends the settings again, and reports a failure then
		return c.setRemotePaused(ctx, name, false)
	}
	r := c.node(name)
	p, ok := r.Find()
	if !ok {
		return errkind.Conflict.Errorf("node %s is not running: start it with `meridian start %s`", name, name)
	}
	if err := r.Signal(p, syscall.SIGCONT); err != nil {
		return fmt.Errorf("resume node %s: %w", name, err)
	}
	return nil
}
