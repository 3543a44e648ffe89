package cluster

import (
	"context"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/trust"
	"github.com/meridian-kms/meridian/replication"
)

// Rescue is the former name of [RecoverOptions].
//
// Deprecated: Use [RecoverOptions].
type Rescue = RecoverOptions

// JoinPatiently is the former name of [JoinWithRetry].
//
// Deprecated: Use [JoinWithRetry].
func JoinPatiently(
	ctx context.Context, dir string, token trust.Token, req JoinRequest, note func(string, ...any),
) (layout.Dir, string, error) {
	return JoinWithRetry(ctx, dir, token, req, note)
}

// TurnDials is the former name of [Cluster.UpdateReplicationSettings].
//
// Deprecated: Use [Cluster.UpdateReplicationSettings].
func (c *Cluster) TurnDials(ctx context.Context, change func(*replication.Settings)) error {
	return c.UpdateReplicationSettings(ctx, change)
}
