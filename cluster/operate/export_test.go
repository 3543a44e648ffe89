package operate

import (
	"context"
)

// AdmissionLoop and RemoteSyncLoop return the supervisor's loops for node admission and remote
// machines, each on its own Cluster handle.
func (c *Cluster) AdmissionLoop() func(context.Context)  { return c.reloaded().runAdmission }
func (c *Cluster) RemoteSyncLoop() func(context.Context) { return c.reloaded().runRemoteSync }

// CoordinatorID identifies c to remote nodes.
func (c *Cluster) CoordinatorID() string { return c.coordinatorID() }

// ClaimMachines is the check with which a supervisor starts.
func (c *Cluster) ClaimMachines(ctx context.Context) error { return c.claimMachines(ctx) }

// SetBeforeStep sets the hook that runs before each file change of a backup or recovery.
func (c *Cluster) SetBeforeStep(hook func(step string) error) { c.beforeStep = hook }

// SetBeforeStep sets the hook that runs before each step of a restore.
func (o *RestoreOptions) SetBeforeStep(hook func(step string) error) { o.beforeStep = hook }

// PushFaults sends the stored faults to a node that was found running.
func (c *Cluster) PushFaults(ctx context.Context, name string) error {
	return c.pushFaults(ctx, []string{name})
}

// ReturnedKeyFindings returns what `meridian doctor` reports of the keys that have returned from other Regions.
func (c *Cluster) ReturnedKeyFindings(ctx context.Context) []string {
	return c.reloaded().ReturnedKeyAdvice(ctx)
}
