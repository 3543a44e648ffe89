package client

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Voters describes the voters of a Region's Raft group.
type Voters struct {
	names []string
	Count int // includes those that cluster.json does not list
}

// Has reports whether the named node is a voter.
func (v Voters) Has(name string) bool { return slices.Contains(v.names, name) }

// Voters returns the voters that [Client.Status] counts for Region r.
func (c *Client) Voters(ctx context.Context, r *layout.Region) (v Voters) {
	s := c.regionStatus(ctx, r)
	c.markUnjoined(ctx, &s)
	for _, n := range s.Nodes {
		if n.IsVoter() {
			v.names = append(v.names, n.Name)
		}
	}
	v.Count = len(v.names) + s.UnlistedVoters
	return v
}

// markUnjoined compares the nodes of a Region with its Raft group, if that is known. A removal or replacement changes
// the group before it updates cluster.json, and an addition does so afterwards.
func (c *Client) markUnjoined(ctx context.Context, s *view.RegionStatus) {
	source := c.latestConfigNode(ctx, s)
	if source == "" {
		return
	}
	node, err := adminapi.Connect(c.Network, c.Dir, source)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	members, err := node.Members(ctx)
	if err != nil || len(members) == 0 {
		return
	}

	for i := range s.Nodes {
		n := &s.Nodes[i]
		hasRole := func(m adminapi.Member) bool { return m.ID == n.ID && (m.Voter || n.ReadReplica) }
		leaderAdmits := n.Host != "" && s.Leader != "" // a remote node needs no command to finish joining
		n.Unjoined = !leaderAdmits && !slices.ContainsFunc(members, hasRole)
		s.Changing = s.Changing || (n.Unjoined && c.isChanging(s.Region))
	}
	for _, m := range members {
		if m.Voter && !slices.ContainsFunc(s.Nodes, func(n view.NodeStatus) bool { return n.ID == m.ID }) {
			s.UnlistedVoters++
		}
	}
}

// latestConfigNode returns the node that has the latest Raft configuration: the leader, or else the node with the
// longest log, which is the one that an election would choose. It returns "" while a node that may have a longer log
// can still be brought to respond. Until then, cluster.json stands in, and the advice is to start that node.
func (c *Client) latestConfigNode(ctx context.Context, s *view.RegionStatus) (name string) {
	if slices.ContainsFunc(s.Nodes, func(n view.NodeStatus) bool { return n.Name == s.Leader && !n.Unresponsive }) {
		return s.Leader
	}
	if slices.ContainsFunc(s.Nodes, view.NodeStatus.HidesLog) {
		return ""
	}
	var longest statedb.Meta
	for _, n := range s.Nodes {
		if n.State != view.Running {
			continue
		}
		reported, err := c.NodeStatus(ctx, n.Name)
		if err != nil {
			return ""
		}
		end := statedb.Meta{Term: reported.LastTerm, Index: reported.LastIndex}
		if rebirth.Newer(end, longest) {
			name, longest = n.Name, end
		}
	}
	return name
}

// isChanging reports whether a command holds the Region's membership lock.
func (c *Client) isChanging(region string) bool {
	dir, err := os.Open(filepath.Join(string(c.Dir), region))
	if err != nil {
		return false
	}
	defer dir.Close()
	return syscall.Flock(int(dir.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) != nil
}
