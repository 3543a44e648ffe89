package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// Detach leaves a supervisor in a session of its own that runs everything, unless one does already. AwaitReady
// waits until all is ready.
func (c *Cluster) Detach(ctx context.Context) error {
	p, err := c.leaveSupervisor()
	if err != nil || p.PID == 0 {
		return err
	}
	c.Note("runs already, supervised by process %d", p.PID)
	return c.startMissing(ctx)
}

// leaveSupervisor starts a supervisor, or returns the one that lives.
func (c *Cluster) leaveSupervisor() (lives process.Process, err error) {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return lives, err
	}
	defer unlock()
	r := process.Supervisor(c.Dir)
	if p, ok := r.Find(); ok {
		return p, nil
	}
	if err := errors.Join(c.checkStart(), c.releaseDead()); err != nil {
		return lives, err
	}
	cmd, err := r.Start(c.Program)
	if err != nil {
		return lives, err
	}
	return lives, cmd.Process.Release()
}

// releaseDead removes the pid files of processes that are gone: how they ended matters no more.
func (c *Cluster) releaseDead() error {
	for _, r := range process.Left(c.Dir) {
		if !r.Lives() {
			if err := r.Release(); err != nil {
				return err
			}
		}
	}
	return nil
}

// startMissing starts the nodes that do not run, below a supervisor that lives.
func (c *Cluster) startMissing(ctx context.Context) error {
	var missing []string
	for _, name := range c.File.Here() {
		if !c.node(name).Lives() {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	c.Note("starting %s", strings.Join(missing, ", "))
	return c.Start(ctx, missing...)
}

// ErrIncomplete is that a cluster runs, but for Regions that cannot.
var ErrIncomplete = errors.New("not all Regions can work")

// AwaitReady returns when every Region has a leader, every node that is not paused is ready, and the front door
// reaches all Regions. It waits for no node that ended: that is said, and the rest goes on. If a Region cannot do without such nodes, the
// error is an ErrIncomplete once all else is ready, and says what to do. Only the first start of a cluster fails as soon as a node does.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	said := ""
	lost := map[string]bool{} // nodes whose end was said
	for begun, pace := time.Now(), client.NewPace(); ; {
		if !process.Supervisor(c.Dir).Lives() {
			return fmt.Errorf("the supervisor ended%s:\n%s", c.diskHint(), process.Supervisor(c.Dir).LastWords())
		}
		missing, cannot, err := c.missing(ctx, lost)
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			if err := c.markBootstrapped(lost); err != nil {
				return err
			}
			c.awaitLevels(ctx)
			if err := c.markLevel(ctx); err != nil {
				return err
			}
			return errors.Join(c.incomplete(ctx, cannot), c.bringClock(ctx, slices.DeleteFunc(c.File.Names(), func(name string) bool { return slices.Contains(cannot, name) })...))
		}
		if now := strings.Join(missing, ", "); now != said && time.Since(begun) > time.Second {
			said = now
			c.Note("waiting for %s", now)
		}
		if said != "" && c.Dir.DiskFull() && !process.Front(c.Dir).Lives() { // its pid file cannot be written
			return fmt.Errorf("%w: the front door cannot start%s", ErrIncomplete, c.diskHint())
		}
		if pace.Wait(ctx) != nil {
			return fmt.Errorf("%w: still waiting for %s%s; see `meridian logs`", ErrUnknown, strings.Join(missing, ", "), c.diskHint())
		}
	}
}

// diskHint names a full disk as the cause of a failed start. The logs cannot, because they are on
// that disk.
func (c *Cluster) diskHint() string {
	if !c.Dir.DiskFull() {
		return ""
	}
	return fmt.Sprintf(" (the disk that holds %s is full: make room, then run the command again)", c.Dir)
}

// incomplete says what to do about Regions that cannot work; none: nothing.
func (c *Cluster) incomplete(ctx context.Context, cannot []string) error {
	if len(cannot) == 0 {
		return nil
	}
	var says []string
	for _, name := range cannot {
		says = append(says, cmp.Or(c.advice(ctx, name), name+" has too few nodes that run: see `meridian status`"))
	}
	return fmt.Errorf("%w: %s", ErrIncomplete, strings.Join(says, "; "))
}

// levelPatience is how long a start waits for feature levels to rise, which usually takes some milliseconds.
const levelPatience = 2 * time.Second

// awaitLevels waits a moment for Regions whose nodes all know a greater feature level: what came with it then works from the
// first call on.
func (c *Cluster) awaitLevels(ctx context.Context) {
	for end := time.Now().Add(levelPatience); time.Now().Before(end) && c.levelsRise(ctx); {
		if client.Wait(ctx, 20*time.Millisecond) != nil {
			return
		}
	}
}

// levelsRise reports whether the feature level of a Region is about to rise.
func (c *Cluster) levelsRise(ctx context.Context) bool {
	return slices.ContainsFunc(c.File.Regions, func(r layout.Region) bool {
		statuses := c.Client().Statuses(ctx, &r)
		for _, s := range statuses {
			if s.KnownLevel <= s.FeatureLevel {
				return false
			}
		}
		return len(statuses) == len(r.Nodes)
	})
}

// founded says whether any Region was ever complete: else this is the first start.
func (c *Cluster) founded() bool {
	return slices.ContainsFunc(c.File.Regions, func(r layout.Region) bool { return r.Bootstrapped })
}

// missing lists what is not ready yet, and the Regions that cannot be before somebody does something.
func (c *Cluster) missing(ctx context.Context, lost map[string]bool) (missing, cannot []string, err error) {
	ready := "/_meridian/ready"
	for _, r := range c.File.Regions {
		if r.Bootstrapped && len(r.Here()) == 0 { // it is up to other machines, which may be off
			ready = "/_meridian/health"
			continue
		}
		ended := 0
		for _, n := range r.Nodes {
			if n.Remote || !c.node(n.Name).Ended() {
				continue
			}
			if !n.ReadReplica {
				ended++
			}
			if lost[n.Name] {
				continue
			}
			lost[n.Name] = true
			why := fmt.Errorf("node %s ended while it started%s:\n%s", n.Name, c.diskHint(), c.node(n.Name).LastWords())
			if !c.founded() {
				return nil, nil, why
			}
			c.Note("%v", why)
		}
		if voters := len(r.Voters()); voters-ended <= voters/2 {
			cannot, ready = append(cannot, r.Name), "/_meridian/health"
			continue
		}
		missing = append(missing, c.unreadyOf(ctx, r, lost)...)
	}
	if len(missing) == 0 && !c.answers(ctx, c.File.Addr(c.File.Port), ready) {
		missing = append(missing, "the front door"+c.taken())
	}
	return missing, cannot, nil
}

// taken says so if the front door cannot have its port, which was free when the start began.
func (c *Cluster) taken() string {
	if !strings.Contains(process.Front(c.Dir).LastWords(), syscall.EADDRINUSE.Error()) {
		return ""
	}
	return ", because another program has taken " + c.File.Addr(c.File.Port)
}

// unreadyOf lists what is not ready yet of a Region that can be. Of the lost nodes it was said that they ended.
func (c *Cluster) unreadyOf(ctx context.Context, r layout.Region, lost map[string]bool) (missing []string) {
	statuses := c.Client().Statuses(ctx, &r)
	leader, _ := client.LeaderOf(statuses)
	if leader == "" {
		missing = append(missing, "a leader of "+r.Name)
	}
	for _, n := range r.Nodes {
		p, ok := c.node(n.Name).Find()
		switch {
		case n.Remote && (r.Bootstrapped || statuses[n.Name].Ready): // its machine may be off
		case n.Remote:
			missing = append(missing, n.Name+" on "+n.Host())
		case c.node(n.Name).Ended():
			if !lost[n.Name] { // it ended a moment ago, and the next look says why
				missing = append(missing, n.Name)
			}
		case ok && c.joining(n.Name): // the supervisor admits it, and nothing waits for it
		case c.sealed(n.Name):
			missing = append(missing, n.Name+", which is sealed: `meridian unseal`")
		case leader != "" && !p.Paused && !statuses[n.Name].Ready:
			missing = append(missing, n.Name)
		}
	}
	return missing
}

// markBootstrapped writes down that every node of a Region has had a leader: from now on an empty Raft folder is a lost disk. Lost are nodes
// that ended.
func (c *Cluster) markBootstrapped(lost map[string]bool) error {
	late := func(r layout.Region) bool {
		return !r.Bootstrapped && !slices.ContainsFunc(r.Names(), func(name string) bool { return lost[name] })
	}
	if !slices.ContainsFunc(c.File.Regions, late) {
		return nil
	}
	return c.update(func(file *layout.Cluster) error {
		for i := range file.Regions {
			file.Regions[i].Bootstrapped = file.Regions[i].Bootstrapped || late(file.Regions[i])
		}
		return nil
	})
}
