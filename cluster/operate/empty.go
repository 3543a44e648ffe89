package operate

import (
	"os"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/userkeys"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// Empty resets a cluster's keys, audit logs, injected faults and clock offset, and removes the
// Regions that were started on demand. It keeps addresses, settings and identities, except that the
// fixed argument replaces the deterministic clock and ID settings. All nodes must be stopped.
func (c *Cluster) Empty(fixed layout.Fixed) error {
	return c.update(func(file *layout.Cluster) error {
		rootKeyLock, err := datadir.RootLock(file) // encrypts the new root keys
		if err != nil {
			return err
		}
		if err := c.dropOnDemand(file); err != nil {
			return err
		}
		toDelete := []string{c.Dir.FaultsFile(), c.Dir.Watermarks(), userkeys.RecordPath(c.Dir)}
		for _, name := range file.LocalNodes() {
			d := c.Dir.Node(name)
			toDelete = append(toDelete, d.Raft(), d.State(), d.Audit())
		}
		for _, path := range toDelete {
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
		c.faultHistory().EndAll(faultlog.Stopped) // in the fault history, no node counts as stopped any longer
		file.ClockOffsetSeconds, file.Fixed = 0, fixed
		for i := range file.Regions {
			r := &file.Regions[i]
			r.Bootstrapped = false // so that nodes do not treat the missing Raft log as a lost disk
			// Replace the key ring: it records which leaves of the key hierarchy were destroyed,
			// and the new log will reuse those leaf numbers.
			for _, n := range r.Nodes {
				if err := c.Dir.Node(n.Name).Ring().Erase(); err != nil {
					return err
				}
			}
			if err := writeRegion(c.Dir, file, r, rootKeyLock); err != nil {
				return err
			}
		}
		return nil
	})
}
