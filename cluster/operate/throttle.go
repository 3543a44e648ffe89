package operate

import (
	"context"
	"fmt"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/throttle"
)

// SetThrottle replaces the request quotas with text, in the YAML format of package throttle. An
// empty text removes them. It persists the quotas and waits until every running node enforces them,
// starting with full token buckets. A paused node keeps its old quotas until it restarts.
func (c *Cluster) SetThrottle(ctx context.Context, text []byte) error {
	if len(text) > 0 {
		if _, err := throttle.Parse(text, ""); err != nil {
			return fmt.Errorf("%w: request quotas: %w", ErrUsage, err)
		}
	}
	if err := writeText(c.Dir.ThrottleFile(), text); err != nil {
		return err
	}
	return c.pushRecorded(ctx, c.pushThrottle)
}

func (c *Cluster) pushThrottle(ctx context.Context, names []string) error {
	return c.push(ctx, names, "the request quotas", func(ctx context.Context, node *adminapi.Client) error {
		return node.ReloadThrottle(ctx)
	})
}
