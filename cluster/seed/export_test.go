package seed

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
)

// LeaderCache returns the method do of an empty leader cache.
func LeaderCache(c *client.Client) func(context.Context, string, func(*control.Client) error) error {
	l := &leaders{client: c}
	return func(ctx context.Context, region string, send func(*control.Client) error) error {
		return l.do(ctx, region, func(_ context.Context, leader *control.Client) error { return send(leader) })
	}
}
