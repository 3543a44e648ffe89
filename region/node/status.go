package node

import (
	"context"
	"encoding/hex"
	"os"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Status returns the node's identity, Raft role, readiness and applied log position.
func (n *Node) Status() adminapi.Status {
	c := &n.config
	meta := n.store.Meta()
	lead := n.log.Leadership()
	s := adminapi.Status{
		ClusterID:      c.Cluster.ID,
		Region:         c.Region.Name,
		Name:           c.Node.Name,
		ID:             c.Node.ID,
		PID:            os.Getpid(),
		Version:        c.Version,
		BuildID:        c.buildID,
		Role:           adminapi.Follower,
		Term:           n.log.Term(),
		Ready:          n.ready(),
		Seq:            meta.Seq,
		Digest:         hex.EncodeToString(meta.Digest[:]),
		Chain:          hex.EncodeToString(meta.Chain[:]), // head of the event log's hash chain
		Life:           n.region.Life(),
		Archived:       meta.Archived.Seq, // the last log record that has moved to the archive
		FeatureLevel:   n.region.Level(),
		SupportedLevel: keyengine.FeatureLevel,
		Endpoint:       "http://" + c.Node.KMS,
		FaultVersion:   c.Faults.Version(), // of the injected network faults
		Identity:       adminapi.Identity(n.identities.State()),
		Clocks:         adminapi.ClockHealth(n.region.ClockHealth()),
		StartedAt:      n.started.UnixMilli(),
	}

	raft := n.log.Stats()
	s.CommitIndex, s.AppliedIndex = raft.Commit, raft.Applied
	s.LastIndex, s.LastTerm = n.log.Last()
	s.RecentElections = raft.RecentTerms
	s.OldSettings = c.hasOldSettings()
	s.OldRootKey = n.hasOldRootKey()
	s.DirectRequests = n.directRequests.Load()
	if own, member := n.membership(context.Background()); member && !own.Voter {
		s.Role = adminapi.Nonvoter
	}
	if lead.Leader {
		s.Role = adminapi.Leader
		s.WritesBlocked = n.region.WritesBlocked()
	}

	if lead.ID == "" {
		s.NodeAhead = n.nodeAhead(eventlog.Position{Index: s.LastIndex, Term: s.LastTerm})
		s.Disputed = len(n.disputants()) > 0
	}

	// The leader also reports the nodes that may still be able to decrypt deleted key material.
	if backlog := n.region.ShredBacklog(); backlog != nil && len(backlog.Nodes) > 0 {
		s.ShredBacklog = &adminapi.ShredBacklog{Materials: backlog.Materials, Nodes: backlog.Nodes}
	}

	// Match the leader by address, because a replaced node has a new ID that this node may not have
	// loaded yet.
	for _, other := range n.reloader.currentRegion().Nodes {
		if other.Internal == lead.Addr {
			s.Leader = other.Name
		}
	}
	return s
}

// ready reports whether this node can serve requests: it has caught up at least once, knows the
// leader, has had recent contact with the leader, and no majority contradicts its system clock.
func (n *Node) ready() bool { return n.notReadyReason() == "" }

// notReadyReason returns why this node is not ready, or "" if it is ready.
func (n *Node) notReadyReason() string {
	l := n.log.Leadership()
	clocks := n.region.ClockHealth()
	switch {
	case clocks.Outvoted:
		return "has a system clock that is over five minutes wrong, and rejects valid signatures: " +
			clocks.ClockConflict
	case n.joining.Load():
		return "has not finished joining its Region"
	case !n.region.Ready():
		return "has not caught up with its Region's leader yet"
	case !n.region.Fresh():
		return "has had no recent contact with its Region's leader: it is partitioned, or the Region has no quorum"
	case !l.Leader && l.Addr == "":
		return "does not know its Region's leader"
	}
	return ""
}
