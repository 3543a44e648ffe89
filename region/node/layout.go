package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// lookEvery is how often a node looks whether cluster.json has changed.
const lookEvery = 500 * time.Millisecond

// currentLayout returns the cluster.json that this node uses. Its nodes may change while the node runs, and nothing else.
func (n *Node) currentLayout() *layout.Cluster { return n.layout.Load() }

// currentRegion is this node's Region in that file.
func (n *Node) currentRegion() *layout.Region {
	r, _ := n.currentLayout().Region(n.config.Region.Name) // reread lets nothing else in
	return r
}

// signingKeys are the public keys of a Region in that file.
func (n *Node) signingKeys(region string) [][]byte {
	r, ok := n.currentLayout().Region(region)
	if !ok {
		return nil
	}
	return r.SigningKeys()
}

// openLayout starts to follow cluster.json.
func (n *Node) openLayout() error {
	n.applyLayout(&n.config.Cluster)
	if n.config.Layout == "" {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.watchLayout(ctx)
	}()
	n.later(func() { cancel(); <-done })
	return nil
}

// watchLayout reads cluster.json whenever it is another file than before. It also silences the port for other Regions, once that may be.
func (n *Node) watchLayout(ctx context.Context) {
	var seen os.FileInfo
	var silent bool
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		now, err := os.Stat(n.config.Layout.ClusterFile())
		if err == nil && (seen == nil || !os.SameFile(seen, now) || !seen.ModTime().Equal(now.ModTime())) {
			seen = now
			if err := n.reread(); err != nil {
				n.config.Logger.Warn("cluster.json is not followed, the nodes stay as they were", "err", err)
			}
		}
		silent = silent || n.allSpeakFirst() && n.silence()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// reread reads cluster.json and uses its nodes from now on. A removed node keeps its last copy; the command that removed
// it also stops it.
func (n *Node) reread() error {
	if n.config.Layout == "" {
		return nil
	}
	n.rereading <- struct{}{}
	defer func() { <-n.rereading }()
	next, err := layout.ReadCluster(n.config.Layout)
	if err != nil {
		return err
	}
	if err := checkLayout(next, &n.config); err != nil {
		return fmt.Errorf("%s %w", n.config.Layout.ClusterFile(), err)
	}
	n.applyLayout(next)
	return nil
}

// checkLayout refuses a cluster.json that a running node cannot use.
func checkLayout(next *layout.Cluster, c *Config) error {
	own, ok := next.Node(c.Node.Name)
	switch {
	case next.ID != c.Cluster.ID || !slices.Equal(next.Names(), c.Cluster.Names()):
		return errors.New("is of another cluster, or of other Regions, than this node was started with")
	case !ok || own.ID != c.Node.ID:
		return fmt.Errorf("does not name this node (%s) any more", c.Node.ID)
	}
	return nil
}

// applyLayout tells every part of this node which nodes there are, and closes the connections of those that were removed.
func (n *Node) applyLayout(next *layout.Cluster) {
	n.layout.Store(next)
	for _, g := range n.gates {
		g.Review()
	}
	n.config.Faults.SetNames(fault.Names(next))
	if err := n.visitors.SetUsers(users(next)); err != nil {
		n.config.Logger.Error("a Region that was made anew cannot connect before this node starts again", "err", err)
	}
	for _, r := range next.Regions {
		if r.Name == n.config.Region.Name {
			n.region.SetNeighbours(neighbours(&r, n.config.Node.Name))
			if n.limiter != nil {
				n.limiter.SetNodes(len(r.Nodes))
			}
			continue
		}
		n.bus.SetNodes(r.Name, natsNodes(&r))
	}
}

// neighbours are the nodes around one of a Region.
func neighbours(r *layout.Region, self string) region.Neighbours {
	around := region.Neighbours{Voters: len(r.Voters())}
	for _, other := range r.Nodes {
		if other.Name == self {
			continue
		}
		around.Others = append(around.Others, other.Internal)
		if !other.ReadReplica {
			around.OtherVoters = append(around.OtherVoters, other.Internal)
		}
	}
	return around
}

func natsNodes(r *layout.Region) (nodes []natsbus.Node) {
	for _, other := range r.Nodes {
		nodes = append(nodes, natsbus.Node{Name: other.Name, Addr: other.NATS})
	}
	return nodes
}

// postLayout has this node read cluster.json now, not at its next look.
func (n *Node) postLayout(w http.ResponseWriter, _ *http.Request) {
	if err := n.reread(); err != nil {
		refuse(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
