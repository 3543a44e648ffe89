package client

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// markUnjoined compares the nodes of a Region with the Raft group of its leader, if that responds. A removal or
// replacement changes the group before it updates cluster.json, and an addition does so afterwards.
func (c *Client) markUnjoined(ctx context.Context, s *view.RegionStatus) {
	if !slices.ContainsFunc(s.Nodes, func(n view.NodeStatus) bool { return n.Name == s.Leader && !n.Unresponsive }) {
		return
	}
	leader, err := adminapi.Connect(c.Network, c.Dir, s.Leader)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	members, err := leader.Members(ctx)
	if err != nil {
		return
	}

	for i := range s.Nodes {
		n := &s.Nodes[i]
		hasRole := func(m adminapi.Member) bool { return m.ID == n.ID && (m.Voter || n.ReadReplica) }
		n.Unjoined = n.Host == "" && !slices.ContainsFunc(members, hasRole)
		s.Changing = s.Changing || (n.Unjoined && c.isChanging(s.Region))
	}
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
