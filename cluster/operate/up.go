package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/region/layout"
)

// Detach starts the cluster under a background supervisor. If a supervisor is already running, it
// starts only the stopped nodes. Use AwaitReady to wait for readiness.
func (c *Cluster) Detach(ctx context.Context) error {
	p, err := c.startSupervisor()
	if err != nil || p.PID == 0 {
		return err
	}
	c.Note("already running, supervised by process %d", p.PID)
	return c.startMissing(ctx)
}

// startSupervisor starts a detached supervisor and returns a zero Process, or returns the
// supervisor that is already running.
func (c *Cluster) startSupervisor() (existing process.Process, err error) {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return existing, err
	}
	defer unlock()
	r := process.Supervisor(c.Dir)
	if p, ok := r.Find(); ok {
		return p, nil
	}
	if err := errors.Join(c.checkPorts(c.startPorts()), c.releaseDead()); err != nil {
		return existing, err
	}
	cmd, err := r.Start(c.Program)
	if err != nil {
		return existing, err
	}
	return existing, cmd.Process.Release()
}

// releaseDead removes the stale PID files of processes that have exited, and the record of those that could not be
// created.
func (c *Cluster) releaseDead() error {
	startfail.ClearNodes(c.Dir)
	for _, r := range process.ChildRoles(c.Dir) {
		if !r.Alive() {
			if err := r.Release(); err != nil {
				return err
			}
		}
	}
	return nil
}

// startMissing starts the stopped local nodes of a cluster whose supervisor is running.
func (c *Cluster) startMissing(ctx context.Context) error {
	var missing []string
	for _, name := range c.snapshot().LocalNodes() {
		if !c.node(name).Alive() {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	c.Note("starting %s", strings.Join(missing, ", "))
	return c.Start(ctx, missing...)
}

// ErrIncomplete means that the cluster started, but some Regions cannot serve requests.
var ErrIncomplete = errors.New("some Regions are unavailable")

// AwaitReady waits until every Region has a leader, every unpaused node is ready, and the
// gateway reaches all Regions. It does not wait for a node that injected faults separate from its leader.
//
// A node that exits or cannot start is reported and no longer waited for, except during a cluster's first
// start, which fails immediately. If exited nodes or permanent faults cost a Region its quorum, AwaitReady waits
// for the other Regions and returns ErrIncomplete with repair advice. It fails as soon as the supervisor has
// exited, or the gateway keeps exiting.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	if c.Program.Runner != nil { // one process holds the ports from now on, and may outlive many clusters
		defer c.claim.release()
	}
	lastMessage := ""
	lost := map[string]bool{} // exited nodes that were already reported
	start, backoff := time.Now(), client.NewBackoff()
	earlier := startfail.Read(c.Dir) // its cause may have been removed since
	for {
		if err := c.checkSupervision(earlier); err != nil {
			return err
		}
		missing, noQuorum, err := c.readiness(ctx, lost) // also reports newly exited nodes and adds them to lost
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			return c.finishStart(ctx, lost, noQuorum)
		}
		if message := strings.Join(missing, ", "); message != lastMessage && time.Since(start) > time.Second {
			lastMessage = message
			c.Note("waiting for %s", message)
		}
		hadTimeToStart := lastMessage != "" // the first message comes only after a second
		// On a full disk, the gateway cannot write its PID file.
		if hadTimeToStart && c.Dir.DiskFull() && !process.Gateway(c.Dir).Alive() {
			return fmt.Errorf("%w: the gateway cannot start%s", ErrIncomplete, c.diskHint())
		}
		if backoff.Wait(ctx) != nil {
			return fmt.Errorf("%w: still waiting for %s%s; see `meridian logs`",
				ErrUnknown, strings.Join(missing, ", "), c.diskHint())
		}
	}
}

// checkSupervision returns an error if the supervisor has exited, or has failed repeatedly to start the gateway since
// the failure earlier was read.
func (c *Cluster) checkSupervision(earlier startfail.Failure) error {
	supervisor := process.Supervisor(c.Dir)
	if !supervisor.Alive() {
		cause := startfail.LastError(c.Dir.SupervisorLog())
		if supervisor.Ended() && cause != "" { // it was neither stopped nor killed
			startfail.RecordFinal(c.Dir, startfail.Supervisor, cause)
		}
		return fmt.Errorf("the supervisor exited%s:\n%s", c.diskHint(), supervisor.LogTail())
	}
	if c.Program.Runner != nil { // a single process reports its gateway's error itself
		return nil
	}

	now := startfail.Read(c.Dir)
	if now.Process == earlier.Process {
		now.Count -= earlier.Count
	}
	if now.Process == startfail.Gateway && now.Count >= startfail.Persistent {
		return fmt.Errorf("the gateway keeps exiting: %s. See `meridian logs gateway`", now.Cause)
	}
	return nil
}

// finishStart records that the cluster has started, and synchronizes the clocks of the Regions that
// have a quorum.
func (c *Cluster) finishStart(ctx context.Context, lost map[string]bool, noQuorum []string) error {
	startfail.Clear(c.Dir) // a gateway that has outlived a failed supervisor does not clear it
	if err := c.markBootstrapped(lost); err != nil {
		return err
	}
	c.awaitRemoteSettings(ctx)
	c.awaitLevels(ctx, c.snapshot().Names()...)
	if err := c.markLevel(ctx); err != nil {
		return err
	}
	isDown := func(name string) bool { return slices.Contains(noQuorum, name) }
	serving := slices.DeleteFunc(c.snapshot().Names(), isDown)
	return errors.Join(c.incompleteError(ctx, noQuorum), c.syncClocks(ctx, serving...))
}

// diskHint returns an error message suffix if a full disk caused a failed start. The logs cannot
// report that cause, because they are on the same disk.
func (c *Cluster) diskHint() string {
	if !c.Dir.DiskFull() {
		return ""
	}
	return fmt.Sprintf(" (the disk that holds %s is full: make room, then run the command again)", c.Dir)
}

// incompleteError returns ErrIncomplete with repair advice for the Regions without a quorum, or nil
// if there are none.
func (c *Cluster) incompleteError(ctx context.Context, noQuorum []string) error {
	if len(noQuorum) == 0 {
		return nil
	}
	kind := ErrIncomplete
	var text []string
	for _, name := range noQuorum {
		if c.lacksOnlyLinks(name) {
			kind = fmt.Errorf("%w: %w", ErrUnknown, ErrIncomplete) // scripts expect the exit code of a timeout
			text = append(text, name+" cannot elect a leader"+c.faultHint(name))
			continue
		}
		text = append(text, cmp.Or(c.advice(ctx, name), name+" has too few running nodes: see `meridian status`"))
	}
	return fmt.Errorf("%w: %s", kind, strings.Join(text, "; "))
}

// lacksOnlyLinks reports whether a Region without a quorum would have one if its injected faults were healed.
func (c *Cluster) lacksOnlyLinks(region string) bool {
	r, ok := c.snapshot().Region(region)
	if !ok || len(linkfault.Inside(c.Dir, region)) == 0 {
		return false
	}
	remaining := 0
	for _, n := range r.Voters() {
		if n.Remote || !c.nodeFailed(n.Name) {
			remaining++
		}
	}
	return remaining > len(r.Voters())/2
}

// featureLevelTimeout limits the wait at startup for Regions to raise their feature level (stored
// and wire format version), which usually takes milliseconds.
const featureLevelTimeout = 2 * time.Second

// awaitLevels briefly waits for the given Regions to raise their feature level (stored and wire
// format version), so that new features work from the first request.
func (c *Cluster) awaitLevels(ctx context.Context, regions ...string) {
	end := time.Now().Add(featureLevelTimeout)
	pace := client.NewBackoff()
	for time.Now().Before(end) && c.levelUpgradePending(ctx, regions) {
		if pace.Wait(ctx) != nil {
			return
		}
	}
}

// levelUpgradePending reports whether all nodes of one of the Regions support a higher feature
// level (format version) than the active one.
func (c *Cluster) levelUpgradePending(ctx context.Context, regions []string) bool {
	return slices.ContainsFunc(c.snapshot().Regions, func(r layout.Region) bool {
		if !slices.Contains(regions, r.Name) {
			return false
		}
		statuses := c.Client().Statuses(ctx, &r)
		for _, s := range statuses {
			if s.SupportedLevel <= s.FeatureLevel {
				return false
			}
		}
		return len(statuses) == len(r.Nodes)
	})
}

// everBootstrapped reports whether any Region has been bootstrapped, that is, whether this is not
// the first start.
func (c *Cluster) everBootstrapped() bool {
	return slices.ContainsFunc(c.snapshot().Regions, func(r layout.Region) bool { return r.Bootstrapped })
}

// readiness returns the components that are not ready yet, and the Regions that lack a quorum until an
// operator intervenes. It records the nodes that have exited in the lost map. During a cluster's first
// start, such an exit is an error.
func (c *Cluster) readiness(ctx context.Context, lost map[string]bool) (missing, noQuorum []string, err error) {
	// The gateway is ready only if every Region has a ready node. If the loop gives up on a Region, it is
	// therefore enough that the gateway is alive. "?nodes" ignores that the gateway may still be delaying
	// client requests until the caller has seeded keys.
	const gatewayReady, gatewayAlive = "/_meridian/ready?nodes", "/_meridian/health"
	gatewayProbe := gatewayReady
	for _, r := range c.snapshot().Regions {
		// Do not wait for a Region that has started before and has only remote nodes, whose machines may be off.
		if r.Bootstrapped && len(r.LocalNodes()) == 0 {
			gatewayProbe = gatewayAlive
			continue
		}
		remaining, err := c.reportExits(r, lost)
		if err != nil {
			return nil, nil, err
		}
		faults := linkfault.Inside(c.Dir, r.Name)
		if len(faults.Permanent().Electable(remaining, len(r.Voters()))) == 0 {
			noQuorum = append(noQuorum, r.Name)
			gatewayProbe = gatewayAlive
			continue
		}
		if unready := c.unreadyOf(ctx, r, lost, faults); len(unready) > 0 {
			missing = append(missing, strings.Join(unready, ", ")+faults.Hint())
		}
	}
	if len(missing) == 0 && !c.probe(ctx, c.snapshot().Addr(c.snapshot().Port), gatewayProbe) {
		missing = append(missing, "the gateway")
	}
	return missing, noQuorum, nil
}

// nodeFailed reports whether a local node has exited, or the supervisor could not create its process.
func (c *Cluster) nodeFailed(name string) bool {
	return c.node(name).Ended() || c.spawnFailure(name) != ""
}

// spawnFailure returns why the supervisor could not create a node's process, or "" if it could, or if a command has
// started the node since.
func (c *Cluster) spawnFailure(name string) string {
	if c.Program.Runner != nil || c.node(name).Holder() != 0 {
		return ""
	}
	return startfail.NodeCause(c.Dir, name)
}

// nodeFailure returns the error of a node for which nodeFailed is true.
func (c *Cluster) nodeFailure(name string) error {
	if cause := c.spawnFailure(name); cause != "" {
		return fmt.Errorf("node %s could not start%s: %s", name, c.diskHint(), cause)
	}
	return fmt.Errorf("node %s exited during startup%s:\n%s", name, c.diskHint(), c.node(name).LogTail())
}

// reportExits returns a Region's voters that have not failed. It logs each failed node once, and
// records it in lost. During the cluster's first start, it returns the exit as an error instead.
func (c *Cluster) reportExits(r layout.Region, lost map[string]bool) (remaining []string, err error) {
	for _, n := range r.Nodes {
		if n.Remote || !c.nodeFailed(n.Name) {
			if !n.ReadReplica {
				remaining = append(remaining, n.Name)
			}
			continue
		}
		if lost[n.Name] {
			continue
		}
		lost[n.Name] = true
		exitErr := c.nodeFailure(n.Name)
		if !c.everBootstrapped() {
			return nil, exitErr
		}
		c.Note("%v", exitErr)
	}
	return remaining, nil
}

// unreadyOf lists the components of a Region that AwaitReady still waits for. lost holds the exited
// nodes that were already reported.
func (c *Cluster) unreadyOf(
	ctx context.Context, r layout.Region, lost map[string]bool, faults linkfault.Faults,
) (missing []string) {
	statuses := c.Client().Statuses(ctx, &r)
	leader, _ := client.LeaderOf(statuses)
	if leader == "" {
		missing = append(missing, "a leader of "+r.Name)
	}
	for _, n := range r.Nodes {
		p, ok := c.node(n.Name).Find()
		_, responds := statuses[n.Name]
		switch {
		case n.Remote && (r.Bootstrapped || statuses[n.Name].Ready): // do not wait: its machine may be off
		case n.Remote:
			missing = append(missing, n.Name+" on "+n.Host())
		case c.nodeFailed(n.Name):
			if !lost[n.Name] { // just exited; the next poll reports why
				missing = append(missing, n.Name)
			}
		case ok && c.markedJoining(n.Name): // do not wait: the supervisor admits it in the background
		case c.sealed(n.Name):
			missing = append(missing, n.Name+", which is sealed: `meridian unseal`")
		case responds && faults.Separate(n.Name, leader): // do not wait: it cannot become ready
		case leader != "" && !p.Paused && !statuses[n.Name].Ready:
			missing = append(missing, n.Name)
		}
	}
	return missing
}

// markBootstrapped records that all nodes of a Region have started, so that an empty Raft directory
// is treated as a lost disk from then on. It skips Regions with a node that has exited, as listed
// in lost.
func (c *Cluster) markBootstrapped(lost map[string]bool) error {
	late := func(r layout.Region) bool {
		return !r.Bootstrapped && !slices.ContainsFunc(r.Names(), func(name string) bool { return lost[name] })
	}
	if !slices.ContainsFunc(c.snapshot().Regions, late) {
		return nil
	}
	return c.update(func(file *layout.Cluster) error {
		for i := range file.Regions {
			file.Regions[i].Bootstrapped = file.Regions[i].Bootstrapped || late(file.Regions[i])
		}
		return nil
	})
}
