package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Addition describes the node that Add or Invite added.
type Addition struct {
	Name        string `json:"name"`
	ID          string `json:"id"`
	ReadReplica bool   `json:"readReplica,omitempty"`
}

// Add adds a voter or read replica to a Region, or resumes an interrupted addition.
func (m *Manager) Add(ctx context.Context, place string, readReplica bool) (result Addition, err error) {
	region, err := m.targetRegion(place)
	if err != nil {
		return result, err
	}
	unlock, err := m.LockRegion(ctx, region.Name)
	if err != nil {
		return result, err
	}
	defer unlock()
	n, resuming := m.findJoining(ctx, place, readReplica)
	name := n.Name
	if !resuming {
		name = layout.NodeName(region.Name, m.newNumber(place))
	}
	endTrace := m.notifyChange(name)
	defer endTrace()

	switch {
	case !resuming:
		n, err = m.provisionNew(ctx, place, readReplica, "")
	case !datadir.Exists(m.Dir.Node(n.Name).Keystore()): // interrupted before it copied the key ring
		n, _, err = m.provision(ctx, n)
	default:
		m.Logf("node %s is already joining its Region; resuming", n.Name)
	}
	if err != nil {
		return result, err
	}
	result = Addition{Name: n.Name, ID: n.ID, ReadReplica: readReplica}
	if err := m.admit(ctx, n); err != nil {
		return result, fmt.Errorf("%w; run `meridian add %s` to resume", err, n.Name)
	}
	return result, nil
}

// targetRegion validates place, a Region or node name, and returns its Region.
func (m *Manager) targetRegion(place string) (*layout.Region, error) {
	region, ok := m.Layout.Region(layout.RegionOf(place))
	if !ok || (place != region.Name && layout.NodeNumber(place) == 0) {
		return nil, fmt.Errorf(
			"%w: %q is neither a Region of the cluster (%s) nor a node with a number from 1 to %d, such as %s",
			client.ErrUsage, place, strings.Join(m.Layout.Names(), ", "), layout.MaxNodes,
			layout.NodeName(m.Layout.Regions[0].Name, 4),
		)
	}
	return region, nil
}

// findJoining returns the node that an interrupted Add or Replace registered but did not finish
// admitting.
func (m *Manager) findJoining(ctx context.Context, place string, readReplica bool) (n layout.Node, ok bool) {
	_, list, _ := m.members(ctx, layout.RegionOf(place)) // without a leader, rely on the node directories
	region, _ := m.Layout.Region(layout.RegionOf(place))
	for _, n := range region.Nodes {
		if n.ReadReplica == readReplica && (place == region.Name || place == n.Name) && m.admissionPending(n, list) {
			return n, true
		}
	}
	return n, false
}

// admissionPending reports whether a local node has yet to join the Raft configuration or be
// promoted to voter.
func (m *Manager) admissionPending(n layout.Node, members []adminapi.Member) bool {
	f, err := layout.ReadNode(m.Dir.Node(n.Name))
	awaitsPromotion := slices.Contains(members, adminapi.Member{ID: n.ID, Addr: n.Internal}) && !n.ReadReplica
	return err == nil && !n.Remote && f.ID == n.ID && (f.Joining || awaitsPromotion)
}
