package live

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// Resolve returns the nodes that a Region, a node or a role such as REGION/follower means now.
func (be *Backend) Resolve(ctx context.Context, target string) ([]string, error) {
	return be.c.Client().Resolve(ctx, target)
}

// ConfirmedLeader returns the node that a majority confirms as the Region's leader now, and its Raft term. The name
// is empty if there is none.
func (be *Backend) ConfirmedLeader(ctx context.Context, region string) (name string, term uint64) {
	c := be.c.Client()
	r, ok := c.Layout.Region(region)
	if !ok {
		return "", 0
	}
	name, term = client.LeaderOf(c.Statuses(ctx, r))
	if name == "" || !client.ConfirmLeader(ctx, c, name) {
		return "", 0
	}
	return name, term
}
