package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

// Addition describes the node that Add or Invite added.
type Addition struct {
	Name        string `json:"name"`
	ID          string `json:"id"`
	ReadReplica bool   `json:"readReplica,omitempty"`
}

// Add adds a node to a running Region and waits until it is a ready voter, or a caught-up non-voter
// if readReplica is set. place is a node name, or a Region name to use the lowest free node number.
// The node does not count toward the quorum until it has caught up.
//
// Calling Add again resumes an interrupted addition.
func (c *Cluster) Add(ctx context.Context, place string, readReplica bool) (result Addition, err error) {
	region, err := c.targetRegion(place)
	if err != nil {
		return result, err
	}
	unlock, err := c.lockRegion(ctx, region.Name)
	if err != nil {
		return result, err
	}
	defer unlock()
	n, resuming := c.findJoining(ctx, place, readReplica)
	if resuming {
		c.Note("node %s is already joining its Region; resuming", n.Name)
	} else if n, err = c.provisionNew(ctx, place, readReplica, ""); err != nil {
		return result, err
	}
	result = Addition{Name: n.Name, ID: n.ID, ReadReplica: readReplica}
	if err := c.admit(ctx, n); err != nil {
		return result, fmt.Errorf("%w; run `meridian add %s` to resume", err, n.Name)
	}
	return result, nil
}

// targetRegion validates place, a Region or node name, and returns its Region.
func (c *Cluster) targetRegion(place string) (*layout.Region, error) {
	region, ok := c.File.Region(layout.RegionOf(place))
	if !ok || place != region.Name && layout.NodeNumber(place) == 0 {
		return nil, fmt.Errorf("%w: %q is neither a Region of the cluster (%s) nor a node with a number from 1 to %d, such as %s",
			ErrUsage, place, strings.Join(c.File.Names(), ", "), layout.MaxNodes, layout.NodeName(c.File.Regions[0].Name, 4))
	}
	return region, nil
}

// findJoining returns the node that an interrupted Add or Replace registered but did not finish
// admitting.
func (c *Cluster) findJoining(ctx context.Context, place string, readReplica bool) (n layout.Node, ok bool) {
	_, list, _ := c.members(ctx, layout.RegionOf(place)) // without a leader, rely on the node directories
	region, _ := c.File.Region(layout.RegionOf(place))
	for _, n := range region.Nodes {
		if n.ReadReplica == readReplica && (place == region.Name || place == n.Name) && c.admissionPending(n, list) {
			return n, true
		}
	}
	return n, false
}

// admissionPending reports whether a local node has yet to join the Raft configuration or be
// promoted to voter.
func (c *Cluster) admissionPending(n layout.Node, members []control.Member) bool {
	f, err := layout.ReadNode(c.Dir.Node(n.Name))
	waits := slices.Contains(members, control.Member{ID: n.ID, Addr: n.Internal}) && !n.ReadReplica
	return err == nil && !n.Remote && f.ID == n.ID && (f.Joining || waits)
}

// provisionNew allocates a name and ports for a new node and provisions it. host is the address of
// the node's machine, or empty for a local node.
func (c *Cluster) provisionNew(ctx context.Context, place string, readReplica bool, host string) (n layout.Node, err error) {
	region, _ := c.File.Region(layout.RegionOf(place))
	number := layout.NodeNumber(place)
	if number == 0 {
		for number = 1; slices.Contains(region.Names(), layout.NodeName(region.Name, number)); number++ {
		}
	}
	if number > layout.MaxNodes {
		return n, fmt.Errorf("%s already has the maximum of %d nodes", region.Name, layout.MaxNodes)
	}
	n = planNode(c.File, region, number, host)
	n.ReadReplica = readReplica
	if old, taken := c.File.Node(n.Name); taken {
		return n, fmt.Errorf("%w: node %s already exists%s; `meridian replace` rebuilds a lost node, and `meridian remove` completes an interrupted removal",
			ErrUsage, old.Name, map[bool]string{true: " as a read replica"}[old.ReadReplica])
	}
	if err := c.checkPorts(nodePorts(n)); err != nil {
		return n, err
	}
	n, _, err = c.provision(ctx, n)
	return n, err
}
