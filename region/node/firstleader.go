package node

import (
	"context"
	"hash/crc32"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// firstElectionPoll is how often the first candidate of a new Region checks which voters have started.
const firstElectionPoll = 5 * time.Millisecond

// ElectFirstLeader spares a new Region its first election timeout, which would only detect that no leader exists.
//
// Several candidates would split the vote, so all voters derive the same one from the cluster's ID. That varies the
// first leader between clusters, as the timeout does. The candidate waits until a majority listens, because Raft
// asks for each vote only once. If it fails, the usual timeout follows.
func (n *Node) ElectFirstLeader(ctx context.Context) {
	c := &n.config
	voters := c.Region.Voters()
	if c.Region.Bootstrapped || len(voters) < 2 { // a lone voter campaigns at every start
		return
	}
	hash := crc32.ChecksumIEEE([]byte(c.Cluster.ID + c.Region.Name))
	if voters[hash%uint32(len(voters))].ID != c.Node.ID {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.Cluster.ElectionTimeout())
	defer cancel()
	for ctx.Err() == nil && !n.majorityListens(ctx, voters) {
		wake.Sleep(ctx, firstElectionPoll)
	}
	if ctx.Err() != nil {
		return
	}
	if err := n.log.TimeOutNow(); err != nil {
		c.Logger.Warn("failed to start the first election early", "err", err)
	}
}

func (n *Node) majorityListens(ctx context.Context, voters []layout.Node) bool {
	listening := 0
	for _, voter := range voters {
		if n.probe(ctx, voter.Internal) == nil {
			listening++
		}
	}
	return listening > len(voters)/2
}
