package seed

import (
	"context"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/control"
)

// LeaderCache returns the method do of an empty leader cache.
func LeaderCache(c *client.Client) func(context.Context, string, func(*control.Client) error) error {
	return (&leaders{client: c}).do
}
