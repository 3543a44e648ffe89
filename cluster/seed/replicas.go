package seed

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const (
	// replicaTimeout limits the wait for a replica, which a partition or a pause can block forever.
	replicaTimeout = 30 * time.Second
	// settleTimeout limits the wait for the last replication messages before the lag profile returns.
	settleTimeout = 5 * time.Second
)

// errNoReplica means that a replica did not become usable within replicaTimeout.
var errNoReplica = errors.New("check `meridian faults` for a partition or paused replication")

// replicaWaits holds what the waits for replicas share during one run.
//
// A lag profile can delay a replica for hours, and forever if Region time is frozen. The first wait
// therefore suspends the profile until the run ends. It changes only the leaders' memory, so a run that
// is killed cannot lose the stored profile.
type replicaWaits struct {
	leaders *leaders
	blocked sync.Map // the pairs of Regions for which a wait has timed out

	suspend   sync.Once
	suspended []*control.Client
}

// await polls until the replica of key k in region has left the state Creating. If an earlier run may
// have finished the replica, its policy may deny DescribeKey, which also proves that it exists.
//
// The run's first wait suspends the configured replication delays, which could last hours. After one
// wait times out, others between the same Regions fail without waiting.
func (w *replicaWaits) await(ctx context.Context, s seeder, k *Key, region string, mayBeFinished bool) error {
	link := lagprofile.Link{From: k.Region, To: region}
	deadline := time.Now().Add(replicaTimeout)
	backoff := client.NewBackoff()
	for {
		var d kmsapi.DescribeKeyResponse
		err := s.call(ctx, region, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new(k.ID)}, &d)
		switch {
		case err == nil && *d.KeyMetadata.KeyState != "Creating":
			return nil
		case mayBeFinished && client.IsAPIError(err, kmsapi.AccessDeniedException):
			return nil
		case err != nil && !client.IsAPIError(err, kmsapi.NotFoundException):
			return err
		}
		w.suspend.Do(func() { w.suspendLag(ctx) })
		if _, blocked := w.blocked.Load(link); blocked || time.Now().After(deadline) {
			w.blocked.Store(link, true)
			return fmt.Errorf("%w: the replica in %s is not available after %v: %w",
				client.ErrUnknown, region, replicaTimeout, errNoReplica)
		}
		if err := backoff.Wait(ctx); err != nil {
			return fmt.Errorf("%w: the replica in %s is not available yet", client.ErrUnknown, region)
		}
	}
}

// suspendLag removes the delays at every leader that it reaches. Any other leaves a wait to time out.
func (w *replicaWaits) suspendLag(ctx context.Context) {
	settings, err := w.leaders.client.ReplicationSettings()
	if err != nil || settings.Lag.Instant() {
		return
	}
	settings.Lag = lagprofile.Profile{} // the version stays, so a concurrent change of the settings wins
	for _, r := range w.leaders.client.File.Regions {
		_ = w.leaders.do(ctx, r.Name, func(ctx context.Context, leader *control.Client) error {
			w.suspended = append(w.suspended, leader)
			_, err := leader.SetReplicationSettings(ctx, settings)
			return err
		})
	}
}

// close restores the lag profile, even if ctx is canceled.
func (w *replicaWaits) close(ctx context.Context) error {
	if w.suspended == nil {
		return nil
	}
	c := w.leaders.client
	settle, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_, _ = c.AwaitConverged(settle) // what is still pending continues under the profile

	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), electionWait)
	defer cancel()
	settings, err := c.ReplicationSettings()
	if err != nil {
		return err
	}
	for _, node := range w.suspended {
		_, failure := node.SetReplicationSettings(ctx, settings)
		if failure != nil && !notExecuted(failure) { // a stopped node reads the stored profile when it starts
			err = fmt.Errorf("restore the lag profile: %w; repeat `meridian lag set`", failure)
		}
	}
	return err
}
