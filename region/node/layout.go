package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/eventlog/wake"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/natsbus"
)

// layoutPollInterval is how often a node checks cluster.json for changes.
const layoutPollInterval = 500 * time.Millisecond

// currentLayout returns the most recently loaded cluster.json. A running node applies changes to
// the node lists, but not to cluster settings.
func (n *Node) currentLayout() *layout.Cluster { return n.layout.Load() }

// currentRegion returns this node's Region from the most recently loaded cluster.json.
func (n *Node) currentRegion() *layout.Region {
	r, _ := n.currentLayout().Region(n.config.Region.Name) // reloadLayout rejects a file without this Region
	return r
}

// signingKeys returns a Region's public signing keys from cluster.json, or nil for an unknown
// Region.
func (n *Node) signingKeys(region string) [][]byte {
	r, ok := n.currentLayout().Region(region)
	if !ok {
		return nil
	}
	return r.SigningKeys()
}

// regionRuns reports whether a Region has a running node. Only a node of a single-process cluster can
// tell; others assume so.
func (n *Node) regionRuns(name string) bool {
	near := n.config.Machine.Near
	r, ok := n.currentLayout().Region(name)
	if near == nil || !n.config.Machine.Colocated || !ok {
		return true
	}
	return slices.ContainsFunc(r.Nodes, func(other layout.Node) bool { return near.Lookup(other.Name) != nil })
}

// openLayout applies the initial cluster.json and starts watching the file for changes.
func (n *Node) openLayout() error {
	n.applyLayout(&n.config.Cluster)
	if n.config.Layout == "" {
		return nil
	}
	if near := n.config.Machine.Near; near != nil {
		n.subscribeToLayout(near)
	}
	n.runUntilClose(n.watchLayout)
	return nil
}

// subscribeToLayout applies the versions of cluster.json that this process announces, until the node
// closes.
func (n *Node) subscribeToLayout(near *forward.LocalNodes) {
	closed := false // guarded by reloadLock
	unsubscribe := near.Subscribe(func(next *layout.Cluster) {
		n.reloadLock <- struct{}{}
		defer func() { <-n.reloadLock }()
		if !closed && checkLayout(next, &n.config) == nil { // watchLayout logs the error
			n.applyLayout(next)
		}
	})
	n.addCleanup(func() {
		unsubscribe()
		n.reloadLock <- struct{}{}
		defer func() { <-n.reloadLock }()
		closed = true
	})
}

// watchLayout reloads cluster.json whenever the file is replaced or modified. It also switches the
// NATS server to TLS-first handshakes once all Regions support them.
func (n *Node) watchLayout(ctx context.Context) {
	var seen os.FileInfo
	var tlsFirst bool
	for {
		now, err := os.Stat(n.config.Layout.ClusterFile())
		if err == nil && (seen == nil || !os.SameFile(seen, now) || !seen.ModTime().Equal(now.ModTime())) {
			seen = now
			if err := n.reloadLayout(); err != nil {
				n.config.Logger.Warn("failed to reload cluster.json; keeping the previous node list", "err", err)
			}
		}
		if !tlsFirst && n.allRegionsUseTLSFirst() {
			tlsFirst = n.enableTLSFirst()
		}
		select {
		case <-wake.Tick(layoutPollInterval):
		case <-ctx.Done():
			return
		}
	}
}

// reloadLayout reads cluster.json and applies its node lists. A node that the file no longer lists
// keeps its previous copy until the command that removed the node stops it.
func (n *Node) reloadLayout() error {
	if n.config.Layout == "" {
		return nil
	}
	n.reloadLock <- struct{}{}
	defer func() { <-n.reloadLock }()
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

// checkLayout rejects a cluster.json that changes the cluster ID or the Regions, or omits this
// node. Only a single-process cluster may gain Regions.
func checkLayout(next *layout.Cluster, c *Config) error {
	own, ok := next.Node(c.Node.Name)
	names := next.Names()
	if c.Machine.Colocated {
		names = names[:min(len(names), len(c.Cluster.Regions))]
	}
	switch {
	case next.ID != c.Cluster.ID || !slices.Equal(names, c.Cluster.Names()):
		return errors.New("describes another cluster or other Regions than this node was started with")
	case !ok || own.ID != c.Node.ID:
		return fmt.Errorf("no longer lists this node (%s)", c.Node.ID)
	}
	return nil
}

// applyLayout passes the new node lists to every component and closes connections from removed
// nodes.
func (n *Node) applyLayout(next *layout.Cluster) {
	n.layout.Store(next)
	for _, g := range n.gates {
		g.Review()
	}
	n.config.Faults.SetNames(fault.Names(next))
	if err := n.natsServer.SetUsers(natsUsers(next)); err != nil {
		n.config.Logger.Error("failed to update NATS logins; "+
			"a re-created Region cannot connect until this node restarts", "err", err)
	}
	for _, r := range next.Regions {
		if r.Name == n.config.Region.Name {
			n.region.SetNeighbours(neighbours(&r, n.config.Node.Name))
			if limiter := n.limiter.Load(); limiter != nil {
				limiter.SetNodes(len(r.Nodes))
			}
			continue
		}
		n.bus.SetNodes(r.Name, natsNodes(&r))
		n.relay.AddPeer(replication.Peer{Region: r.Name, SigningKey: r.SigningKey})
	}
	n.region.SetRegions(next.Names())
}

// neighbours returns the voter count of Region r and the internal addresses of its nodes other than
// self.
func neighbours(r *layout.Region, self string) region.Neighbours {
	result := region.Neighbours{Voters: len(r.Voters())}
	for _, other := range r.Nodes {
		if other.Name == self {
			continue
		}
		result.Others = append(result.Others, other.Internal)
		if !other.ReadReplica {
			result.OtherVoters = append(result.OtherVoters, other.Internal)
		}
	}
	return result
}

func natsNodes(r *layout.Region) (nodes []natsbus.Node) {
	for _, other := range r.Nodes {
		nodes = append(nodes, natsbus.Node{Name: other.Name, Addr: other.NATS})
	}
	return nodes
}

// postLayout reloads cluster.json immediately instead of at the next poll.
func (n *Node) postLayout(w http.ResponseWriter, _ *http.Request) {
	if err := n.reloadLayout(); err != nil {
		writeError(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
