package cluster

import "context"

// KeepMembers returns what the supervisor does for nodes that still join, KeepMachines what it does for other machines. Like the
// supervisor, each has a Cluster of its own.
func (c *Cluster) KeepMembers() func(context.Context)  { return c.now().keepMembers }
func (c *Cluster) KeepMachines() func(context.Context) { return c.now().keepMachines }

// SetBeforeStep sets the hook that runs before each file change of a backup or recovery.
func (c *Cluster) SetBeforeStep(hook func(step string) error) { c.beforeStep = hook }

// SetBeforeStep sets the hook that runs before each step of a restore.
func (o *RestoreOptions) SetBeforeStep(hook func(step string) error) { o.beforeStep = hook }

// KeepShredding returns the supervisor's loop that shreds key ring copies.
func (c *Cluster) KeepShredding() func(context.Context) { return c.now().keepShredding }
