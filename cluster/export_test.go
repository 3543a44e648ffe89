package cluster

import "context"

// AdmissionLoop and RemoteSyncLoop return the supervisor's loops for node admission and remote
// machines, each on its own Cluster handle.
func (c *Cluster) AdmissionLoop() func(context.Context)  { return c.reloaded().runAdmission }
func (c *Cluster) RemoteSyncLoop() func(context.Context) { return c.reloaded().runRemoteSync }

// SetBeforeStep sets the hook that runs before each file change of a backup or recovery.
func (c *Cluster) SetBeforeStep(hook func(step string) error) { c.beforeStep = hook }

// SetBeforeStep sets the hook that runs before each step of a restore.
func (o *RestoreOptions) SetBeforeStep(hook func(step string) error) { o.beforeStep = hook }

// ShredderLoop returns the supervisor's loop that shreds key ring copies.
func (c *Cluster) ShredderLoop() func(context.Context) { return c.reloaded().runShredder }
