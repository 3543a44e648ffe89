package membership

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Removal describes the node that Remove removed.
type Removal struct {
	Name  string `json:"name"`
	ID    string `json:"id"`
	Aside string `json:"aside,omitempty"` // new path of the node's directory; empty if deleted or absent
}

// Remove evicts a node from its Raft group and removes it from cluster.json. It can be repeated
// after an interruption.
func (m *Manager) Remove(ctx context.Context, name string, deleteDir bool) (result Removal, err error) {
	if m.awaited(name) {
		return Removal{Name: name}, m.UpdateRegion(layout.RegionOf(name), func(r *layout.Region) {
			r.Awaited = slices.DeleteFunc(r.Awaited, func(slot layout.Awaited) bool { return slot.Name == name })
		})
	}
	n, unlock, err := m.lockNode(ctx, name, "remove")
	if err != nil {
		return result, err
	}
	defer unlock()
	endTrace := m.notifyChange(name)
	defer endTrace()

	if region, _ := m.Layout.Region(layout.RegionOf(name)); !n.ReadReplica && len(region.Voters()) == 1 {
		return result, fmt.Errorf("cannot remove node %s: it is the only voter of %s, and 0 voters would be left",
			name, region.Name)
	}
	if err := datadir.CheckMovable(m.Dir.Node(name)); err != nil {
		return result, err
	}
	if deleteDir {
		if err := datadir.CheckRemovable(string(m.Dir.Node(name))); err != nil {
			return result, err
		}
	}
	result = Removal{Name: name, ID: n.ID}
	if err := m.evict(ctx, n); err != nil {
		return result, err
	}
	result.Aside, err = m.unregister(ctx, n, deleteDir)
	return result, err
}

// awaited reports whether the node name is reserved for a remote machine that has not joined yet.
func (m *Manager) awaited(name string) bool {
	r, ok := m.Layout.Region(layout.RegionOf(name))
	return ok && slices.ContainsFunc(r.Awaited, func(slot layout.Awaited) bool { return slot.Name == name })
}

// evict removes a node, and any stale member at its address, from the Raft configuration, and then
// stops the node's process. The leader rejects the removal if the remaining voters would have no
// reachable quorum.
func (m *Manager) evict(ctx context.Context, n layout.Node) error {
	region := layout.RegionOf(n.Name)
	changeCtx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	for {
		leader, list, err := m.members(changeCtx, region)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list, func(member adminapi.Member) bool {
			return member.ID == n.ID || member.Addr == n.Internal
		})
		// The list may be uncommitted, or come from a deposed leader. Only a successful RemoveMember proves
		// that a node is no member, so send one even if the list lacks the node.
		id := n.ID
		if i >= 0 {
			id = list[i].ID
		}
		err = leader.RemoveMember(changeCtx, id)
		if err == nil && i < 0 {
			return m.Cluster.StopEvicted(ctx, n.Name)
		}
		if err == nil {
			m.Logf("%s: removed member %s from the Raft group", region, id)
			continue
		}
		// Only a conflict is a definite rejection. After other errors the removal may still commit.
		if rejection, ok := errors.AsType[*adminapi.ResponseError](err); ok && rejection.Status == http.StatusConflict {
			return fmt.Errorf("node %s was not removed, because %s cannot safely continue without it right now: %w",
				n.Name, region, err)
		}
		if waitErr := wake.Sleep(changeCtx, pollInterval); waitErr != nil {
			return fmt.Errorf("%w: node %s may still be a member of %s: %w", client.ErrUnknown, n.Name, region, err)
		}
	}
}

// unregister deletes or moves aside the directory of an evicted node, clears its injected faults, and removes the
// node from cluster.json. That comes last, because only a listed node can be removed again after an interruption.
func (m *Manager) unregister(ctx context.Context, n layout.Node, deleteDir bool) (aside string, err error) {
	if deleteDir {
		err = datadir.ArchiveAuditLog(string(m.Dir.Node(n.Name)), time.Now())
		if err == nil {
			err = datadir.Erase(string(m.Dir.Node(n.Name)))
		}
	} else {
		aside, err = m.retireNodeDir(n.Name, datadir.RemovedSuffix)
	}
	if err != nil {
		return aside, err
	}
	if n.Remote {
		m.Logf("delete the directory of %s on its machine: it holds the key ring of %s",
			n.Name, layout.RegionOf(n.Name))
	}
	if err := m.Cluster.DropFaults(ctx, n.Name); err != nil {
		return aside, err
	}
	err = m.UpdateRegion(layout.RegionOf(n.Name), func(region *layout.Region) {
		region.Nodes = slices.DeleteFunc(region.Nodes, func(old layout.Node) bool { return old.Name == n.Name })
	})
	if err != nil {
		return aside, err
	}
	m.Cluster.PushLayout(ctx)
	return aside, nil
}
