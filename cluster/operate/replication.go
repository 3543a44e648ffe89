package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// CheckLag rejects a lag profile (a set of replication delays) that is invalid or has a link rule
// for a Region outside this cluster, since that rule would never apply.
func (c *Cluster) CheckLag(p *lagprofile.Profile) error {
	if err := p.Validate(); err != nil {
		return fmt.Errorf("%w: lag profile: %w", ErrUsage, err)
	}
	known := append(c.snapshot().Names(), lagprofile.Any)
	for _, r := range p.Links {
		for _, name := range []string{r.From, r.To} {
			if !slices.Contains(known, name) {
				return fmt.Errorf("%w: the lag profile names the Region %q, which the cluster does not have: %s. "+
					"List it in --regions, or correct the profile",
					ErrUsage, name, strings.Join(c.snapshot().Names(), ", "))
			}
		}
	}
	return nil
}

// PauseSync pauses or resumes cross-Region replication for one Region, or for all if region is
// empty. Requests are still served. It returns once every running node has applied the change.
func (c *Cluster) PauseSync(ctx context.Context, region string, paused bool) error {
	names := c.snapshot().Names()
	if region != "" {
		if _, err := c.Client().Region(region); err != nil {
			return err
		}
		names = []string{region}
	}
	return c.UpdateReplicationSettings(ctx, func(s *replication.Settings) {
		s.Paused = slices.DeleteFunc(slices.Clone(s.Paused), func(r string) bool { return slices.Contains(names, r) })
		if paused {
			s.Paused = slices.Sorted(slices.Values(append(s.Paused, names...)))
		}
	})
}

// UpdateReplicationSettings applies change to the replication settings and waits until every
// running node uses them. It persists the settings first, so that a node that starts concurrently
// also gets them.
func (c *Cluster) UpdateReplicationSettings(ctx context.Context, change func(*replication.Settings)) error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	d, err := c.Client().ReplicationSettings()
	if err == nil {
		d.Version++
		change(&d)
		if err = c.CheckLag(&d.Lag); err == nil {
			err = d.Validate()
		}
		if err == nil {
			err = layout.WriteFile(c.Dir.ReplicationFile(), d, 0o644)
		}
	}
	unlock()
	if err != nil {
		return err
	}
	return c.pushRecorded(ctx, c.pushReplicationSettings)
}

// pushReplicationSettings sends the stored replication settings to the named nodes and waits for
// their acknowledgments.
func (c *Cluster) pushReplicationSettings(ctx context.Context, names []string) error {
	d, err := c.Client().ReplicationSettings()
	if err != nil {
		return err
	}
	return c.push(ctx, names, "the replication settings", func(ctx context.Context, node *adminapi.Client) error {
		version, err := node.SetReplicationSettings(ctx, d)
		if err == nil && version < d.Version {
			err = fmt.Errorf("the node uses version %d of the replication settings, want %d", version, d.Version)
		}
		return err
	})
}
