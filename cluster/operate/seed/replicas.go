package seed

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/converge"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// replicaTimeout limits the wait for a replica, which a partition or a pause can block forever.
const replicaTimeout = 30 * time.Second

// errNoReplica means that a replica did not become usable within replicaTimeout.
var errNoReplica = errors.New("check `meridian faults` for a partition or paused replication")

// replicaWaits holds what the waits for replicas share during one run.
type replicaWaits struct {
	lag     *lagExemptions
	blocked sync.Map // the pairs of Regions for which a wait has timed out

	recovery  singleflight.Group
	recovered atomic.Bool // the wait for recovery is over
}

// retryAfterRecovery runs step. If that fails as it would in a recovered Region that has yet to get k back from its
// peers, it waits for the recovery and runs step again.
func (s seeder) retryAfterRecovery(ctx context.Context, k *Key, step func() error) error {
	err := step()
	unavailable := client.IsAPIError(err, kmsapi.NotFoundException) ||
		client.IsAPIError(err, kmsapi.KMSInvalidStateException)
	c := s.leaders.client
	if !unavailable || !arn.IsMultiRegion(k.ID) || !converge.MayRecover(c.Layout.Regions) {
		return err
	}
	s.replicas.awaitRecovery(ctx, c)
	return step()
}

// awaitRecovery waits, once per run, until recovered Regions have got their multi-Region keys back.
func (w *replicaWaits) awaitRecovery(ctx context.Context, c *client.Client) {
	// After a timeout, the caller's next request reports what is missing.
	_, _, _ = w.recovery.Do("", func() (any, error) {
		if w.recovered.Load() {
			return nil, nil
		}
		defer w.recovered.Store(true)
		return nil, converge.AwaitRecovery(ctx, c.Layout.Regions, c.Leader)
	})
}

// await polls until the replica of key k in region has left the state Creating. If an earlier run may
// have finished the replica, its policy may deny DescribeKey, which also proves that it exists.
//
// The key is exempt from the lag profile meanwhile. After one wait times out, others between the same
// Regions fail without waiting.
func (w *replicaWaits) await(ctx context.Context, s seeder, k *Key, region string, mayBeFinished bool) error {
	link := lagprofile.Link{From: k.Region, To: region}
	deadline := time.Now().Add(replicaTimeout)
	backoff := client.NewBackoff()
	var exemptSince time.Time
	mustExempt := !mayBeFinished // a finished replica's pending updates keep their delays
	for {
		if mustExempt && time.Since(exemptSince) >= exemptionRenewal {
			exemptSince = time.Now()
			w.lag.renew(ctx, k)
		}
		var d kmsapi.DescribeKeyResponse
		err := s.call(ctx, region, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new(k.ID)}, &d)
		switch {
		case err == nil && *d.KeyMetadata.KeyState != kmsapi.KeyStateCreating:
			return nil
		case mayBeFinished && client.IsAPIError(err, kmsapi.AccessDeniedException):
			return nil
		case err != nil && !client.IsAPIError(err, kmsapi.NotFoundException):
			return err
		}
		mustExempt = true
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
