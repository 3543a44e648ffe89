package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Replacement describes a node that [Manager.Replace] rebuilt under a new Raft server ID.
type Replacement struct {
	Name  string `json:"name"`
	OldID string `json:"oldId"`
	ID    string `json:"id"`
	Lost  string `json:"lost,omitempty"` // new path of the old directory; empty if there was none
}

// Replace rebuilds a local node under a new Raft ID, from the Region's other nodes, or resumes an interrupted
// replacement. Replacing a running member requires force.
func (m *Manager) Replace(ctx context.Context, name string, force bool) (result Replacement, err error) {
	n, unlock, err := m.lockNode(ctx, name, "replace")
	if err != nil {
		return result, err
	}
	defer unlock()
	endTrace := m.notifyChange(name)
	defer endTrace()

	region, _ := m.Layout.Region(layout.RegionOf(name))
	switch {
	case n.Remote:
		return result, fmt.Errorf("%w: node %s runs on another machine, which gets a new node when it joins "+
			"with an empty directory; otherwise run `meridian remove %s`, then `meridian invite %s`",
			client.ErrUsage, name, name, region.Name)
	case len(region.Nodes) == 1:
		return result, fmt.Errorf("node %s is the only node of %s: there is no other node to rebuild it from",
			name, region.Name)
	}
	p, running := m.node(name).Find()
	resuming := false // the process is the new node of an interrupted replacement
	if running && !p.Paused {
		_, resuming = m.findJoining(ctx, name, n.ReadReplica)
	}
	if running && !resuming && !force && !m.isEvicted(ctx, n) {
		return result, fmt.Errorf(
			"node %s is running (process %d): stop it first if its disk is faulty, or use --force", name, p.PID,
		)
	}
	result = Replacement{Name: name, OldID: n.ID}
	if !running {
		// A process whose directory was deleted cannot be found, but holds its ports until it has exited.
		// CheckPorts waits for that.
		if err := m.Cluster.CheckPorts(n); err != nil {
			return result, err
		}
	}
	if !resuming {
		// Remove the old node from the Raft group, move its directory aside to the path result.Lost, and give
		// n a new ID and an empty directory.
		if n, result.Lost, err = m.provision(ctx, n); err != nil {
			return Replacement{}, err
		}
	}
	result.ID = n.ID
	if err := m.admit(ctx, n); err != nil { // starts the node, and waits until it has joined and caught up
		return result, fmt.Errorf("%w; run `meridian replace %s` to resume", err, name)
	}
	return result, nil
}

// isEvicted reports whether the Region's leader no longer has n in its Raft group, as after an interrupted replacement
// or removal.
func (m *Manager) isEvicted(ctx context.Context, n layout.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	_, list, err := m.members(ctx, layout.RegionOf(n.Name))
	return err == nil && !slices.ContainsFunc(list, func(member adminapi.Member) bool { return member.ID == n.ID })
}
