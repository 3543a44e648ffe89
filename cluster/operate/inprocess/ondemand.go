package inprocess

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/awsregion"
)

// StartRegions starts those of the named AWS Regions that the cluster does not have yet, and
// returns when the gateway routes requests to them. It ignores all other names, and does nothing
// unless Options.OnDemand is set.
func (c *Cluster) StartRegions(ctx context.Context, names ...string) error {
	if !c.options.OnDemand {
		return nil
	}
	return c.owner.Do(ctx, func(ctx context.Context) error { return c.startRegions(ctx, names) })
}

func (c *Cluster) startRegions(ctx context.Context, names []string) error {
	if err := context.Cause(c.runCtx); err != nil {
		return err
	}
	file := c.Client().Layout
	var missing []string
	for _, name := range names {
		r, ok := file.Region(name)
		if (!ok || r.OnDemand && !r.Bootstrapped) && awsregion.Exists(name) && !slices.Contains(missing, name) {
			missing = append(missing, name)
		}
	}
	// Other requests may be waiting for the same Region, so finish even if this caller disconnects.
	return c.unlessFailed(context.WithoutCancel(ctx), func(ctx context.Context) error {
		if len(missing) > 0 {
			if err := c.StartOnDemand(ctx, missing...); err != nil {
				return err
			}
		}
		return c.gateway.Reload(ctx)
	})
}
