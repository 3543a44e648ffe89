package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	leaderTimeout = 15 * time.Second // for a Region with a quorum to elect a leader
	changeTimeout = 30 * time.Second // for one Raft membership change, including an election
)

// Every membership command is built from four steps. Each step first checks the current state, so
// rerunning an interrupted command resumes it.
//
//	add      provision, admit
//	replace  provision, admit
//	remove   evict, unregister
//	invite   provision, admit; evict and unregister if the node does not become ready
//	join     provision if the machine has no node or lost it; the supervisor admits
//
// Two invariants fix the order. First, a node ID is never reused with another Raft log, or the node
// could vote twice in a term: only provision generates IDs, one per new directory. Second, nodes
// accept connections only from peers in cluster.json, so every voter must be listed there:
// provision precedes admit, and evict precedes unregister and any change of ID.

// members fetches a Region's Raft configuration from its leader, retrying for up to leaderTimeout
// to ride out an election.
func (c *Cluster) members(ctx context.Context, region string) (leader *control.Client, list []control.Member, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	r, _ := c.File.Region(region)
	for {
		if leader, err = c.Client().Leader(ctx, r); err == nil {
			list, err = leader.Members(ctx)
		}
		if err == nil {
			return leader, list, nil
		}
		if client.Wait(ctx, pollInterval) != nil {
			return nil, nil, fmt.Errorf("%w: %w: membership changes require a running majority of the Region's nodes", ErrUnknown, err)
		}
	}
}

// lockTimeout limits the wait for a Region's membership lock.
const lockTimeout = 5 * time.Minute

// lockRegion serializes membership changes of a Region across processes. It waits for the Region's
// lock and then reloads cluster.json, which the previous holder may have changed.
func (c *Cluster) lockRegion(ctx context.Context, name string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for logged := false; ; {
		unlock, err := c.tryLockRegion(name)
		if !errors.Is(err, errLocked) {
			return unlock, err
		}
		if !logged {
			logged = true
			c.Note("waiting: %v", err)
		}
		if client.Wait(ctx, pollInterval) != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
	}
}

// errLocked means that another command holds the Region's membership lock.
var errLocked = errors.New("another command is changing this Region's membership")

// tryLockRegion is the non-blocking form of lockRegion. It returns errLocked if the lock is held.
func (c *Cluster) tryLockRegion(name string) (unlock func(), err error) {
	dir := filepath.Join(string(c.Dir), name)
	if err := os.MkdirAll(dir, 0o700); err != nil { // the Region's directory may have been deleted
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		f.Close()
		return nil, errLocked
	}
	file, err := layout.ReadCluster(c.Dir)
	if err = errors.Join(err, eraseDir(c.stagingDir(name))); err != nil {
		f.Close()
		return nil, err
	}
	c.File = file
	return func() { f.Close() }, nil
}

// evict removes a node, and any stale member at its address, from the Raft configuration, and then
// stops the node's process. The leader rejects the removal if the remaining voters would have no
// reachable quorum.
func (c *Cluster) evict(ctx context.Context, n layout.Node) error {
	region := layout.RegionOf(n.Name)
	changeCtx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	for {
		leader, list, err := c.members(changeCtx, region)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list, func(m control.Member) bool { return m.ID == n.ID || m.Addr == n.Internal })
		if i < 0 {
			return c.stopEvicted(ctx, n)
		}
		var rejection *control.Refusal
		switch err := leader.RemoveMember(changeCtx, list[i].ID); {
		case err == nil:
			c.Note("%s: removed member %s from the Raft group", region, list[i].ID)
		// Only a conflict is a definite rejection. After other errors the removal may still commit.
		case errors.As(err, &rejection) && rejection.Status == http.StatusConflict:
			return fmt.Errorf("node %s was not removed, because %s cannot safely continue without it right now: %w", n.Name, region, err)
		case client.Wait(changeCtx, pollInterval) != nil:
			return fmt.Errorf("%w: node %s may still be a member of %s: %w", ErrUnknown, n.Name, region, err)
		}
	}
}

// provision gives a node a new ID and an empty directory, and registers it in cluster.json. Any
// previous node with the same name or address is evicted and its directory moved aside. Steps that
// can fail harmlessly run first.
func (c *Cluster) provision(ctx context.Context, n layout.Node) (placed layout.Node, aside string, err error) {
	old := n
	n.ID = uuid.NewString()
	if err := c.checkBootstrapped(ctx, n); err != nil {
		return n, "", err
	}
	temp, err := c.stageNodeDir(n)
	defer eraseDir(temp) // no-op after a successful rename
	if err != nil {
		return n, "", err
	}
	if err := c.evict(ctx, old); err != nil {
		return n, "", err
	}
	if aside, err = c.retireNodeDir(n.Name, lostSuffix); err != nil {
		return n, "", err
	}
	if err := os.Rename(temp, string(c.Dir.Node(n.Name))); err != nil {
		return n, aside, err
	}
	if err := c.updateRegion(layout.RegionOf(n.Name), func(region *layout.Region) {
		region.Bootstrapped = true // see checkBootstrapped
		region.Awaits = slices.DeleteFunc(region.Awaits, func(m layout.Awaited) bool { return m.Name == n.Name })
		region.Nodes = append(slices.DeleteFunc(region.Nodes, func(old layout.Node) bool { return old.Name == n.Name }), n)
		slices.SortFunc(region.Nodes, func(x, y layout.Node) int { return layout.NodeNumber(x.Name) - layout.NodeNumber(y.Name) })
	}); err != nil {
		return n, aside, err
	}
	c.Note("node %s has ID %s", n.Name, n.ID)
	c.pushLayout(ctx)
	return n, aside, nil
}

// checkBootstrapped rejects a membership change while another node of the Region may never have
// started. Each node bootstraps Raft with the members in cluster.json at its first start, and that
// initial configuration must be the same on all nodes.
func (c *Cluster) checkBootstrapped(ctx context.Context, except layout.Node) error {
	region, _ := c.File.Region(layout.RegionOf(except.Name))
	if region.Bootstrapped {
		return nil
	}
	statuses := c.Client().Statuses(ctx, region)
	for _, n := range region.Nodes {
		if n.Name != except.Name && !statuses[n.Name].Ready {
			return fmt.Errorf("%s has never fully started: start its other nodes first with `meridian up` (%s is not ready)", region.Name, n.Name)
		}
	}
	return nil
}

// stopEvicted stops the process of a node that has left the Raft configuration.
func (c *Cluster) stopEvicted(ctx context.Context, n layout.Node) error {
	if c.isRemote(n.Name) {
		if err := c.Stop(ctx, n.Name); err != nil { // best effort: an evicted node is harmless
			c.Note("stop the removed node manually on its machine: %v", err)
		}
		return nil
	}
	if c.node(n.Name).Lives() {
		return c.Stop(ctx, n.Name)
	}
	return c.release(c.node(n.Name))
}

// unregister deletes or moves aside the directory of an evicted node, removes the node from
// cluster.json, and clears its injected faults.
func (c *Cluster) unregister(ctx context.Context, n layout.Node, deleteDir bool) (aside string, err error) {
	if deleteDir {
		if err = archiveAuditLog(string(c.Dir.Node(n.Name)), time.Now()); err == nil {
			err = eraseDir(string(c.Dir.Node(n.Name)))
		}
	} else {
		aside, err = c.retireNodeDir(n.Name, removedSuffix)
	}
	if err != nil {
		return aside, err
	}
	if n.Remote {
		c.Note("delete the directory of %s on its machine: it holds the key ring of %s", n.Name, layout.RegionOf(n.Name))
	}
	if err := c.updateRegion(layout.RegionOf(n.Name), func(region *layout.Region) {
		region.Nodes = slices.DeleteFunc(region.Nodes, func(old layout.Node) bool { return old.Name == n.Name })
	}); err != nil {
		return aside, err
	}
	c.pushLayout(ctx)
	return aside, c.dropFaults(ctx, n.Name)
}

// dropFaults clears the injected faults that name a node, so that a later node with the same name
// does not inherit them.
func (c *Cluster) dropFaults(ctx context.Context, name string) error {
	names := func(rule fault.Rule) bool { return rule.A == name || rule.B == name }
	rules, err := c.Client().Faults()
	if err != nil || !slices.ContainsFunc(rules, names) {
		return err
	}
	return c.changeFaults(ctx, func(t fault.Table) fault.Table {
		return fault.Table{Format: t.Format, Version: t.Version + 1, Rules: slices.DeleteFunc(t.Live(time.Now()), names)}
	})
}

// updateRegion applies change to one Region in cluster.json.
func (c *Cluster) updateRegion(name string, change func(*layout.Region)) error {
	return c.update(func(file *layout.Cluster) error {
		region, ok := file.Region(name)
		if !ok {
			return fmt.Errorf("%s no longer lists Region %s", c.Dir.ClusterFile(), name)
		}
		change(region)
		return nil
	})
}

// pushLayout asks all running nodes to reload cluster.json. It is best effort, because nodes also
// poll the file.
func (c *Cluster) pushLayout(ctx context.Context) {
	_ = c.push(ctx, c.running(), "the updated cluster.json", func(ctx context.Context, node *control.Client) error {
		err := node.ReloadLayout(ctx)
		var rejection *control.Refusal
		if errors.As(err, &rejection) { // the node keeps its previous copy and logs the reason
			return nil
		}
		return err
	})
}
