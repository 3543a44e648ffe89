package leak

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/client"
)

// Sow is the former name of [Canary.Seed].
//
// Deprecated: Use [Canary.Seed].
func (c Canary) Sow(ctx context.Context, to *client.Client) error {
	return c.Seed(ctx, to)
}
