package cluster

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

// A restored or recovered Region whose nodes are all remote starts with one temporary local node,
// the stand-in, which holds its state. The remote nodes replicate from the stand-in as their
// machines join, and it is removed once they are all voters.

// addStandIn gives a Region without nodes a temporary local node.
func addStandIn(c *layout.Cluster, r *layout.Region) {
	taken := func(number int) bool {
		return slices.ContainsFunc(r.Awaits, func(m layout.Awaited) bool { return m.Name == layout.NodeName(r.Name, number) })
	}
	number := 1
	for number < layout.MaxNodes && taken(number) {
		number++
	}
	n := planNode(c, r, number, "")
	r.Awaits = slices.DeleteFunc(r.Awaits, func(m layout.Awaited) bool { return m.Name == n.Name }) // if all node numbers are reserved, take over the last one
	r.Nodes, r.StandIn = []layout.Node{n}, ""
	if len(r.Awaits) > 0 {
		r.StandIn = n.Name
	}
}

// removeStandIn removes a Region's temporary stand-in node once all awaited machines have joined.
// It does nothing if the Region is not ready for that or is locked; the supervisor retries.
func (c *Cluster) removeStandIn(ctx context.Context, region string) error {
	r, _ := c.File.Region(region)
	if r.StandIn == "" || len(r.Awaits) > 0 || !c.standInRedundant(ctx, r) {
		return nil
	}
	unlock, err := c.tryLockRegion(region)
	if err != nil {
		return nil
	}
	defer unlock()
	if r, _ = c.File.Region(region); len(r.Awaits) > 0 {
		return nil
	}
	if n, ok := c.File.Node(r.StandIn); ok {
		if err := c.evict(ctx, *n); err != nil {
			return err
		}
		if _, err := c.unregister(ctx, *n, true); err != nil {
			return err
		}
		c.Note("removed the temporary node %s, because all machines have joined", n.Name)
	}
	return c.updateRegion(region, func(r *layout.Region) { r.StandIn = "" })
}

// standInRedundant reports whether all of a Region's nodes other than the stand-in are ready and
// have their final Raft roles.
func (c *Cluster) standInRedundant(ctx context.Context, r *layout.Region) bool {
	reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	_, list, err := c.members(reqCtx, r.Name)
	if err != nil {
		return false
	}
	statuses := c.Client().Statuses(ctx, r)
	return len(r.Nodes) > 1 && !slices.ContainsFunc(r.Nodes, func(n layout.Node) bool {
		votes := slices.Contains(list, control.Member{ID: n.ID, Addr: n.Internal, Voter: true})
		return n.Name != r.StandIn && (!statuses[n.Name].Ready || !votes && !n.ReadReplica)
	})
}
