package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// joinPollInterval is how often a joining node checks whether it is in the Raft configuration.
const joinPollInterval = 50 * time.Millisecond

// openMembers sets up Raft membership changes. On a joining node it also starts the join goroutine.
func (n *Node) openMembers() error {
	c := &n.config
	n.members = &members{
		self:         c.Node.ID,
		log:          n.log,
		localStatus:  peer{node: n}.MemberStatus,
		remoteStatus: n.peers.MemberStatus,
		find:         n.reloader.findNode,
		listed:       n.reloader.latestNodes,
	}
	n.joining.Store(c.Joining)
	if c.Joining {
		n.runUntilClose(n.join)
	}
	return nil
}

// join waits until this node appears in the Raft configuration and records that in node.json. From
// then on, an empty log at startup means a lost disk. The node cannot become a voter before this.
func (n *Node) join(ctx context.Context) {
	c := &n.config
	c.Logger.Info("joining the Region", "id", c.Node.ID)
	tick := time.NewTicker(joinPollInterval)
	defer tick.Stop()
	for {
		if _, member := n.membership(ctx); member {
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
	f := layout.NodeFile{ // without Joining
		Format: layout.Format, ClusterID: c.Cluster.ID, Region: c.Region.Name, Name: c.Node.Name, ID: c.Node.ID,
	}
	if err := layout.WriteNode(c.Dir, f); err != nil {
		c.Fatal(fmt.Errorf("record Raft membership in node.json: %w", err))
		return
	}
	n.joining.Store(false)
	c.Logger.Info("joined the Region", "id", c.Node.ID)
}

// membership returns this node's entry in its latest Raft configuration, if any.
func (n *Node) membership(ctx context.Context) (m raftlog.Member, ok bool) {
	list, err := n.log.Members(ctx)
	if err != nil { // the Raft log is closed
		return m, false
	}
	i := slices.IndexFunc(list, func(m raftlog.Member) bool { return m.ID == n.config.Node.ID })
	if i < 0 {
		return m, false
	}
	return list[i], true
}

// peer serves RPCs from the Region's other nodes.
type peer struct {
	*region.Region
	node *Node
}

var _ forward.Peer = peer{}

// CheckDisk tests whether this node's disks are fast enough for a Raft election.
func (p peer) CheckDisk(ctx context.Context) error { return p.node.log.CheckDisk(ctx) }

// MemberStatus implements forward.Peer. It returns this node's ID, last log index and feature level.
func (p peer) MemberStatus() forward.MemberStatus {
	n := p.node
	s := forward.MemberStatus{
		ID:      n.config.Node.ID,
		Last:    n.log.Status().Last,
		Joining: n.joining.Load(),
		Level:   keyengine.FeatureLevel,
		Audit:   n.auditor.log.Head(),
	}
	if r := n.regionRef.Load(); r != nil {
		s.ShreddedSeq = r.ShreddedSeq()
	}
	var listed []string
	if own, ok := n.reloader.layoutOnDisk().Region(n.config.Region.Name); ok {
		for _, other := range own.Nodes {
			listed = append(listed, other.ID)
		}
	}
	s.Listed = strings.Join(listed, " ")
	return s
}
