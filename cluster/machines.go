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

// What the supervisor, on the machine with the cluster's folder, does for nodes on other machines.

// TokenVariable names the token with which machines may join for as long as the supervisor runs.
const TokenVariable = "MERIDIAN_JOIN_TOKEN"

// JoinPort is the port where it is taken, from that of the front door.
const JoinPort = layout.InternalOffset

// machinesEvery is how often the supervisor looks after nodes on other machines.
const machinesEvery = 500 * time.Millisecond

// keepMachines lets machines join, and brings their nodes what every node reads, until ctx ends.
func (c *Cluster) keepMachines(ctx context.Context) {
	if text := os.Getenv(TokenVariable); text != "" {
		token, err := trust.ParseToken(text)
		if err != nil {
			c.Note("no machine can join: %s: %v", TokenVariable, err)
		} else {
			end, err := c.takeToken(token, func(req JoinRequest) (joinResponse, error) { return c.now().settleMachine(ctx, req) })
			if err != nil {
				c.Note("no machine can join: %v", err)
			} else {
				defer end(ctx)
				c.Note("machines with the token of %s may join at %s", TokenVariable, token.Addr)
			}
		}
	}
	var sent sync.Map // digests of the files that nodes have, by their ids
	for client.Wait(ctx, machinesEvery) == nil {
		now := c.now()
		files, err := c.Dir.Shared()
		if err != nil {
			continue // they are being changed
		}
		digest := files.Digest()
		var g errgroup.Group
		for _, name := range now.File.Nodes() {
			if n, _ := now.File.Node(name); n.Remote {
				g.Go(func() error {
					now.refresh(ctx, n, files, digest, &sent)
					return nil
				})
			}
		}
		_ = g.Wait()
	}
}

// now is the cluster as its file says now, for a goroutine of its own.
func (c *Cluster) now() *Cluster {
	own := &Cluster{Dir: c.Dir, File: c.File, Program: c.Program, Note: c.Note}
	if file, err := layout.ReadCluster(c.Dir); err == nil {
		own.File = file
	}
	return own
}

// refresh brings a node on another machine the files that every node reads, unless it has them.
func (c *Cluster) refresh(ctx context.Context, n *layout.Node, files layout.Files, digest string, sent *sync.Map) {
	if _, err := c.Client().NodeStatus(ctx, n.Name); err != nil {
		sent.Delete(n.ID) // it may come back with older ones
	} else if has, _ := sent.Load(n.ID); has != digest && c.share(ctx, n.Name, files) == nil {
		sent.Store(n.ID, digest)
	}
}

// share sends a node on another machine the files that every node reads.
func (c *Cluster) share(ctx context.Context, name string, files layout.Files) error {
	node, err := control.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTime)
	defer cancel()
	return node.SetShared(ctx, files)
}

// connect is control.Connect to a node that is to read its files again: one on another machine gets them first.
func (c *Cluster) connect(ctx context.Context, name string) (*control.Client, error) {
	if n, ok := c.File.Node(name); ok && n.Remote {
		files, err := c.Dir.Shared()
		if err == nil {
			err = c.share(ctx, name, files)
		}
		if err != nil {
			return nil, err
		}
	}
	return control.Connect(c.Program.Network, c.Dir, name)
}

// settleMachine gives a machine its node: the one that waits for it, a new one in the place of one that it lost, or one more. It keeps nobody
// waiting who mends the Region: the machine asks again.
func (c *Cluster) settleMachine(ctx context.Context, req JoinRequest) (w joinResponse, err error) {
	region, ok := c.File.Region(req.Region)
	if !ok {
		return w, fmt.Errorf("the cluster has no Region %.80q: name one with --region", req.Region)
	}
	if req.Has != "" {
		listed := slices.IndexFunc(region.Nodes, func(n layout.Node) bool { return n.ID == req.Has })
		if exists(c.draft(region.Name)) { // somebody may be making the Region anew, without that node
			if unlock, err := c.tryRegion(region.Name); err != nil {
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
	waits := func(i int) bool { return i >= 0 && c.waitsFor(region.Nodes[i], req.Attempt) }
	if region.Bootstrapped && !waits(at(region)) {
		if _, err := c.Client().Leader(ctx, region); err != nil {
			return w, fmt.Errorf("%w, and takes in no node: the command status, at home, says what to do", err)
		}
	}
	unlock, err := c.tryRegion(region.Name)
	if err != nil {
		return w, err
	}
	defer unlock()
	region, _ = c.File.Region(req.Region) // no Region ever goes
	var n layout.Node
	if i := at(region); i < 0 {
		place := region.Name
		for _, m := range region.Awaits {
			if m.Host == req.Host {
				place = m.Name
			}
		}
		n, err = c.grow(ctx, place, false, req.Host)
	} else if n = region.Nodes[i]; !waits(i) {
		if _, err := c.Client().NodeStatus(ctx, n.Name); err == nil {
			return w, fmt.Errorf("node %s runs at %s: no other machine can take its place", n.Name, req.Host)
		}
		if n, _, err = c.place(ctx, n); err != nil {
			err = fmt.Errorf("node %s may have run at %s before, and voted, so it needs a new id: %w", n.Name, req.Host, err)
		}
	}
	if err != nil {
		return w, err
	}
	c.Note("node %s goes to %s", n.Name, req.Host)
	return c.pack(n, req.Attempt)
}
