package cluster

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/cluster/internal/base/backup"
)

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

// Shred runs the first poll of that loop.
func (c *Cluster) Shred(ctx context.Context) (err error) {
	now := c.reloaded()
	for _, region := range now.File.Names() {
		m, openErr := now.backups(region)
		if openErr != nil {
			return openErr
		}
		err = errors.Join(err, new(backup.Shredder).Poll(ctx, m, now.File))
	}
	return err
}

// PushFaults sends the stored faults to a node that was found running.
func (c *Cluster) PushFaults(ctx context.Context, name string) error {
	return c.pushFaults(ctx, []string{name})
}
