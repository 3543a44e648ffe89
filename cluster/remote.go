package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/trust"
)

// TokenVariable is the environment variable with a reusable join token, which the supervisor
// accepts for as long as it runs.
const TokenVariable = "MERIDIAN_JOIN_TOKEN"

// JoinPort is the offset of the supervisor's join port from the front door's port.
const JoinPort = layout.InternalOffset

// remotePollInterval is how often the supervisor polls for nodes that need admission or updated
// files.
const remotePollInterval = 500 * time.Millisecond

// runRemoteSync serves join requests and keeps the shared configuration files of remote nodes up to
// date, until ctx is canceled.
func (c *Cluster) runRemoteSync(ctx context.Context) {
	if text := os.Getenv(TokenVariable); text != "" {
		token, err := trust.ParseToken(text)
		if err != nil {
			c.Note("joining is disabled: invalid %s: %v", TokenVariable, err)
		} else {
			end, err := c.serveJoins(token, func(req JoinRequest) (joinResponse, error) { return c.reloaded().handleJoin(ctx, req) })
			if err != nil {
				c.Note("joining is disabled: %v", err)
			} else {
				defer end(ctx)
				c.Note("accepting machines with the token in %s at %s", TokenVariable, token.Addr)
			}
		}
	}
	var sent sync.Map // node ID to digest of the files last sent
	for client.Wait(ctx, remotePollInterval) == nil {
		now := c.reloaded()
		files, err := c.Dir.Shared()
		if err != nil {
			continue // a concurrent writer; retry at the next poll
		}
		digest := files.Digest()
		var g errgroup.Group
		for _, name := range now.File.Nodes() {
			if n, _ := now.File.Node(name); n.Remote {
				g.Go(func() error {
					now.syncRemote(ctx, n, files, digest, &sent)
					return nil
				})
			}
		}
		_ = g.Wait()
	}
}

// reloaded returns a new handle with the current cluster.json, for use by one goroutine. If the
// file cannot be read, the handle keeps c's copy.
func (c *Cluster) reloaded() *Cluster {
	own := &Cluster{Dir: c.Dir, File: c.File, Program: c.Program, Note: c.Note}
	if file, err := layout.ReadCluster(c.Dir); err == nil {
		own.File = file
	}
	return own
}

// syncRemote sends the shared configuration files to a remote node, unless it already has this
// digest.
func (c *Cluster) syncRemote(ctx context.Context, n *layout.Node, files layout.Files, digest string, sent *sync.Map) {
	if _, err := c.Client().NodeStatus(ctx, n.Name); err != nil {
		sent.Delete(n.ID) // the node may restart with older files
	} else if has, _ := sent.Load(n.ID); has != digest && c.sendShared(ctx, n.Name, files) == nil {
		sent.Store(n.ID, digest)
	}
}

// sendShared sends the shared configuration files to a remote node.
func (c *Cluster) sendShared(ctx context.Context, name string, files layout.Files) error {
	node, err := control.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	return node.SetShared(ctx, files)
}

// connectSynced connects to a node that is about to reload its configuration. A remote node is
// first sent the current shared files.
func (c *Cluster) connectSynced(ctx context.Context, name string) (*control.Client, error) {
	if n, ok := c.File.Node(name); ok && n.Remote {
		files, err := c.Dir.Shared()
		if err == nil {
			err = c.sendShared(ctx, name, files)
		}
		if err != nil {
			return nil, err
		}
	}
	return control.Connect(c.Program.Network, c.Dir, name)
}

// handleJoin assigns a node to a joining machine: its staged node, a replacement for one that it
// lost, or a new one. It fails instead of waiting for the Region's lock, so that it never delays a
// recovery; the machine retries.
func (c *Cluster) handleJoin(ctx context.Context, req JoinRequest) (w joinResponse, err error) {
	region, ok := c.File.Region(req.Region)
	if !ok {
		return w, fmt.Errorf("the cluster has no Region %.80q: choose one with --region", req.Region)
	}
	if req.Has != "" {
		listed := slices.IndexFunc(region.Nodes, func(n layout.Node) bool { return n.ID == req.Has })
		if exists(c.stagingDir(region.Name)) { // a recovery that drops this node may be in progress
			if unlock, err := c.tryLockRegion(region.Name); err != nil {
				return w, err
			} else {
				unlock()
			}
		}
		if listed >= 0 {
			return joinResponse{Node: region.Nodes[listed].Name}, nil
		}
	}
	at := func(r *layout.Region) int {
		return slices.IndexFunc(r.Nodes, func(n layout.Node) bool { return n.Remote && n.Host() == req.Host })
	}
	waits := func(i int) bool { return i >= 0 && c.canDeliver(region.Nodes[i], req.Attempt) }
	if region.Bootstrapped && !waits(at(region)) {
		if _, err := c.Client().Leader(ctx, region); err != nil {
			return w, fmt.Errorf("%w and cannot accept nodes: run `meridian status` on the coordinator host for advice", err)
		}
	}
	unlock, err := c.tryLockRegion(region.Name)
	if err != nil {
		return w, err
	}
	defer unlock()
	region, _ = c.File.Region(req.Region) // Regions are never removed
	var n layout.Node
	if i := at(region); i < 0 {
		place := region.Name
		for _, m := range region.Awaits {
			if m.Host == req.Host {
				place = m.Name
			}
		}
		n, err = c.provisionNew(ctx, place, false, req.Host)
	} else if n = region.Nodes[i]; !waits(i) {
		if _, err := c.Client().NodeStatus(ctx, n.Name); err == nil {
			return w, fmt.Errorf("node %s is still running at %s, so another machine cannot replace it", n.Name, req.Host)
		}
		if n, _, err = c.provision(ctx, n); err != nil {
			err = fmt.Errorf("node %s needs a new ID, because it may already have run and voted at %s: %w", n.Name, req.Host, err)
		}
	}
	if err != nil {
		return w, err
	}
	c.Note("assigned node %s to %s", n.Name, req.Host)
	return c.packNode(n, req.Attempt)
}
