package membership

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// A restored or recovered Region whose voters are all remote starts with one temporary local node,
// the stand-in, which holds its state. The remote nodes replicate from the stand-in as their
// machines join, and it is removed once they are all voters.

// AddStandIn gives a Region without voters a temporary local one. Its read replicas stay.
func AddStandIn(c *layout.Cluster, r *layout.Region) {
	number := 0
	for candidate := 1; candidate <= layout.MaxNodes; candidate++ {
		name := layout.NodeName(r.Name, candidate)
		if slices.Contains(r.Names(), name) {
			continue
		}
		number = candidate
		if !slices.ContainsFunc(r.Awaited, func(slot layout.Awaited) bool { return slot.Name == name }) {
			break
		}
	}
	n := PlanNode(c, r, number, "")
	// If all unused node numbers are reserved, the stand-in takes over the last one.
	insertNode(r, n)
	r.StandIn = ""
	if len(r.Awaited) > 0 {
		r.StandIn = n.Name
	}
}

// removeStandIn removes a Region's temporary stand-in node once all awaited machines have joined.
// It does nothing if the Region is not ready for that or is locked; the supervisor retries.
func (m *Manager) removeStandIn(ctx context.Context, region string) error {
	r, _ := m.Layout.Region(region)
	if r.StandIn == "" || len(r.Awaited) > 0 || !m.standInRedundant(ctx, r) {
		return nil
	}
	unlock, err := m.tryLockRegion(region)
	if err != nil {
		return nil
	}
	defer unlock()
	r, _ = m.Layout.Region(region)
	if len(r.Awaited) > 0 {
		return nil
	}
	if n, ok := m.Layout.Node(r.StandIn); ok {
		if err := m.evict(ctx, *n); err != nil {
			return err
		}
		if _, err := m.unregister(ctx, *n, true); err != nil {
			return err
		}
		m.Logf("removed the temporary node %s, because all machines have joined", n.Name)
	}
	return m.UpdateRegion(region, func(r *layout.Region) { r.StandIn = "" })
}

// standInRedundant reports whether a Region no longer needs its temporary local node (stand-in):
// all other nodes are ready and have their final Raft roles.
func (m *Manager) standInRedundant(ctx context.Context, r *layout.Region) bool {
	reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	_, list, err := m.members(reqCtx, r.Name)
	if err != nil {
		return false
	}
	statuses := m.client().Statuses(ctx, r)
	return len(r.Nodes) > 1 && !slices.ContainsFunc(r.Nodes, func(n layout.Node) bool {
		hasRole := n.ReadReplica || slices.Contains(list, adminapi.Member{ID: n.ID, Addr: n.Internal, Voter: true})
		return n.Name != r.StandIn && (!statuses[n.Name].Ready || !hasRole)
	})
}
