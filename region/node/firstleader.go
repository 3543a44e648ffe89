package node

import (
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// firstElectionPoll is how often a node that has just started checks whether another voter has.
const firstElectionPoll = 5 * time.Millisecond

// ElectFirstLeader spares a Region whose nodes start together its election timeout, which would only detect that no
// leader exists. If a voter stays down, or the election fails, the usual timeout follows.
func (n *Node) ElectFirstLeader(ctx context.Context) {
	c := &n.config
	voters := c.Region.Voters()
	if len(voters) < 2 { // a lone voter campaigns at every start
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.Cluster.ElectionTimeout())
	defer cancel()
	if n.firstCandidate(ctx, voters) != c.Node.ID {
		return
	}

	// The pre-vote protects a leader only from a minority, and a majority may have restarted before it stepped down.
	leads := func(voter layout.Node) bool {
		_, err := n.peers.Position(ctx, voter.Internal)
		return err == nil
	}
	if slices.ContainsFunc(voters, leads) || ctx.Err() != nil {
		return
	}
	if err := n.log.TimeOutNow(); err != nil {
		c.Logger.Warn("failed to start the first election early", "err", err)
	}
}

// firstCandidate waits until all voters respond, and returns the ID of one with the longest log, or "" if ctx ends.
//
// Several candidates would split the vote, so each voter must derive the same one. The cluster's ID breaks a tie,
// which varies the first leader between clusters, as the timeout does.
func (n *Node) firstCandidate(ctx context.Context, voters []layout.Node) (id string) {
	first := crc32.ChecksumIEEE([]byte(n.config.Cluster.ID+n.config.Region.Name)) % uint32(len(voters))
	var longest uint64
	for _, voter := range slices.Concat(voters[first:], voters[:first]) {
		status, err := n.peers.MemberStatus(ctx, voter.Internal)
		for err != nil {
			if wake.Sleep(ctx, firstElectionPoll) != nil {
				return ""
			}
			status, err = n.peers.MemberStatus(ctx, voter.Internal)
		}
		if status.Last > longest {
			id, longest = voter.ID, status.Last
		}
	}
	return id
}
