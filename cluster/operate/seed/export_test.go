package seed

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// LeaderCache returns the method do of an empty leader cache.
func LeaderCache(c *client.Client) func(context.Context, string, func(*adminapi.Client) error) error {
	l := &leaders{client: c}
	return func(ctx context.Context, region string, send func(*adminapi.Client) error) error {
		return l.do(ctx, region, func(_ context.Context, leader *adminapi.Client) error { return send(leader) })
	}
}
