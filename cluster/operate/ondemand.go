package operate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// StartOnDemand adds the named Regions to a running single-process cluster and returns when they
// are ready. It also finishes starting those that an earlier call left incomplete. Calls must not
// overlap.
func (c *Cluster) StartOnDemand(ctx context.Context, names ...string) error {
	if c.Program.Runner == nil {
		return errors.New("only a single-process cluster can add Regions while it runs")
	}
	var remoteHosts map[string]string // none: all nodes run in this process
	if err := c.writeRegions(names, remoteHosts, onDemandRegions); err != nil {
		return err
	}
	// The existing Regions must learn of a new Region before it can replicate to them.
	if inProcessNodes := c.Program.LocalNodes; inProcessNodes != nil {
		inProcessNodes.SetLayout(c.snapshot())
	} else {
		c.pushLayout(ctx)
	}
	var nodes []string
	for _, name := range names {
		r, _ := c.snapshot().Region(name) // written above
		nodes = append(nodes, r.Names()...)
	}
	if err := c.Start(ctx, nodes...); err != nil {
		return err
	}
	c.awaitLevels(ctx, names...) // wait for the current format version, which new features need
	// From now on, a missing Raft log in these Regions means a lost disk, not a first start.
	return c.update(func(file *layout.Cluster) error {
		for i := range file.Regions {
			r := &file.Regions[i]
			r.Bootstrapped = r.Bootstrapped || slices.Contains(names, r.Name)
		}
		return nil
	})
}

// dropOnDemand removes the Regions that were added on demand, while the cluster ran, from the
// cluster configuration, and deletes their directories.
func (c *Cluster) dropOnDemand(file *layout.Cluster) error {
	for _, r := range file.Regions {
		if !r.OnDemand {
			continue
		}
		if err := os.RemoveAll(filepath.Join(string(c.Dir), r.Name)); err != nil {
			return err
		}
	}
	file.Regions = slices.DeleteFunc(file.Regions, func(r layout.Region) bool { return r.OnDemand })
	return nil
}
