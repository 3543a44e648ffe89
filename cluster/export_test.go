package cluster

import "context"

// KeepMembers returns what the supervisor does for nodes that still join, KeepMachines what it does for other machines. Like the
// supervisor, each has a Cluster of its own.
func (c *Cluster) KeepMembers() func(context.Context)  { return c.now().keepMembers }
func (c *Cluster) KeepMachines() func(context.Context) { return c.now().keepMachines }
