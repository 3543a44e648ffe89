package cluster

import (
	"os"

	"github.com/meridian-kms/meridian/region/layout"
)

// Empty forgets what a cluster did, while none of its nodes runs and its root keys have no lock: keys, records of calls, faults and moved
// time. Addresses, settings and identities stay; what is fixed is told anew.
func (c *Cluster) Empty(fixed layout.Fixed) error {
	return c.update(func(file *layout.Cluster) error {
		gone := []string{c.Dir.FaultsFile()}
		for _, name := range file.Here() {
			d := c.Dir.Node(name)
			gone = append(gone, d.Raft(), d.State(), d.Audit())
		}
		for _, path := range gone {
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
		file.ClockOffsetSeconds, file.Fixed = 0, fixed
		for i := range file.Regions {
			r := &file.Regions[i]
			r.Bootstrapped = false // a log that is not there is a new one, not a lost one
			// The old key ring remembers which keys were destroyed, by numbers that the new log gives again.
			for _, n := range r.Nodes {
				if err := c.Dir.Node(n.Name).Ring().Erase(); err != nil {
					return err
				}
			}
			if err := writeRegion(c.Dir, file, r, nil); err != nil {
				return err
			}
		}
		return nil
	})
}
