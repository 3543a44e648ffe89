package inprocess_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Reset must clear keys (including deleted ones), clock advances and injected faults, also on nodes
// added after startup.
func TestResetClearsState(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const east, west = "us-east-1", "eu-west-1"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 1}})
		ctx, us := t.Context(), c.KMS(east)
		_, err := c.Add(ctx, east, false)
		kmstest.OK(t, err)
		for range 3 {
			deleted, key := us.Make(true), us.Make(true)
			us.Replicate(key, c.KMS(west))
			_, err := us.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &deleted, PendingWindowInDays: aws.Int32(7)})
			kmstest.OK(t, err)
			kmstest.OK(t, c.AdvanceClock(ctx, 8*24*time.Hour, func(view.DueEvent) error { return nil }))
			kmstest.OK(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))

			kmstest.OK(t, c.Reset(ctx, layout.Fixed{}))
			if keys := us.Keys(); len(keys) > 0 {
				t.Errorf("keys remain after reset: %v", keys)
			}
			created, err := us.Describe(us.Make(false))
			if kmstest.OK(t, err); time.Since(*created.CreationDate).Abs() > time.Minute {
				t.Errorf("clock was not reset: new key has creation date %v", created.CreationDate)
			}
		}
		c.Verify()
	})
}
