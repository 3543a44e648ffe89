package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// Removal describes the node that Remove removed.
type Removal struct {
	Name  string `json:"name"`
	ID    string `json:"id"`
	Aside string `json:"aside,omitempty"` // new path of the node's directory; empty if deleted or absent
}

// Remove takes a node out of its Raft group and cluster.json, and stops it. A leader transfers
// leadership first. The node's directory is deleted if deleteDir is set, and otherwise moved aside.
// Remove changes nothing if the remaining voters would have no reachable quorum.
//
// Calling Remove again completes an interrupted removal.
func (c *Cluster) Remove(ctx context.Context, name string, deleteDir bool) (result Removal, err error) {
	if c.awaited(name) {
		return Removal{Name: name}, c.updateRegion(layout.RegionOf(name), func(r *layout.Region) {
			r.Awaits = slices.DeleteFunc(r.Awaits, func(m layout.Awaited) bool { return m.Name == name })
		})
	}
	n, unlock, err := c.lockNode(ctx, name, "remove")
	if err != nil {
		return result, err
	}
	defer unlock()
	if region, _ := c.File.Region(layout.RegionOf(name)); !n.ReadReplica && len(region.Voters()) == 1 {
		return result, fmt.Errorf("cannot remove node %s: it is the only voter of %s, and 0 voters would be left", name, region.Name)
	}
	result = Removal{Name: name, ID: n.ID}
	if err := c.evict(ctx, n); err != nil {
		return result, err
	}
	result.Aside, err = c.unregister(ctx, n, deleteDir)
	return result, err
}

// awaited reports whether the node name is reserved for a remote machine that has not joined yet.
func (c *Cluster) awaited(name string) bool {
	r, ok := c.File.Region(layout.RegionOf(name))
	return ok && slices.ContainsFunc(r.Awaits, func(m layout.Awaited) bool { return m.Name == name })
}

// lockNode validates a node name, locks the node's Region, and returns the node's current entry in
// cluster.json. verb names the command in error messages.
func (c *Cluster) lockNode(ctx context.Context, name, verb string) (n layout.Node, unlock func(), err error) {
	if _, ok := c.File.Node(name); !ok {
		if err := c.Client().Check(name); err != nil {
			return n, nil, err
		}
		return n, nil, fmt.Errorf("%w: %s is not a node: %s one at a time, such as %s", ErrUsage, name, verb, layout.NodeName(name, 1))
	}
	if unlock, err = c.lockRegion(ctx, layout.RegionOf(name)); err != nil {
		return n, nil, err
	}
	listed, ok := c.File.Node(name)
	if !ok {
		unlock()
		return n, nil, fmt.Errorf("node %s was just removed by another command", name)
	}
	return *listed, unlock, nil
}
