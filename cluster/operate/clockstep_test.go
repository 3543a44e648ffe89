package operate_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// TestAdvanceClock checks that scheduled events fire in order across Regions, that a slow primary
// handoff does not time out, and that a stopped Region is reported and catches up after a restart.
func TestAdvanceClock(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us, eu := t.Context(), c.KMS(east), c.KMS(west)
		key, moving := us.Make(true), us.Make(true)
		for _, k := range []string{key, moving} {
			us.Replicate(k, eu)
		}
		c.Verify()
		for _, member := range []kmstest.User{us, eu} {
			must(t, second(member.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: aws.Int32(7)})))
		}
		must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Delay, A: east, B: west, Latency: time.Second}))
		must(t, second(us.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: &moving, PrimaryRegion: aws.String(west)})))

		advance := func(d time.Duration, want ...string) {
			t.Helper()
			var due []string
			must(t, c.AdvanceClock(ctx, d, func(e view.DueEvent) error {
				due = append(due, e.Region+" "+e.Event)
				return nil
			}))
			if !slices.Equal(due, want) {
				t.Errorf("events after %v: %q, want %q", d, due, want)
			}
		}
		const day = 24 * time.Hour
		advance(6*day, west+" PrimaryTaken")
		advance(9*day, west+" KeyDeleted", east+" MemberGone", east+" DeletionScheduled", east+" KeyDeleted")
		for _, member := range []kmstest.User{us, eu} {
			_, err := member.Describe(key)
			kmstest.Refused(t, err, "NotFoundException")
		}

		must(t, c.Kill(ctx, west+"/1", west+"/2", west+"/3"))
		err := c.AdvanceClock(ctx, time.Hour, func(view.DueEvent) error { return nil })
		if wantError(t, err, operate.ErrUnknown, west+" could not be reached"); !errors.Is(err, operate.ErrRegionUnreachable) {
			t.Error(err)
		}
		must(t, c.Start(ctx, west+"/1", west+"/2", west+"/3"))
		clocks, silent := c.Client().Clock(ctx)
		for _, r := range clocks.Regions {
			if r.OffsetSeconds != int64((15*day+time.Hour).Seconds()) || len(silent) > 0 {
				t.Errorf("%s is %d s ahead; silent: %v", r.Region, r.OffsetSeconds, silent)
			}
		}
	})
}

// A new leader to which no other node can connect cannot write, because it cannot tell whether the read leases of its
// predecessor have ended. Here its handovers do not help, because no other node can win an election.
func TestAdvanceClockGivesUpOnLeaderThatCannotWrite(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east, west}, func(t *testing.T, c *bubbletest.Cluster) {
		ctx, us := t.Context(), c.KMS(east)
		key := us.Make(true)
		us.Replicate(key, c.KMS(west))
		c.Verify()

		old := c.Leader(west)
		followers := []string{west + "/1", west + "/2", west + "/3"}
		followers = slices.DeleteFunc(followers, func(name string) bool { return name == old })
		must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: followers[0], B: followers[1], OneWay: true}))
		must(t, c.Kill(ctx, old))
		c.Leader(west)
		must(t, second(us.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key})))

		limited, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		err := c.AdvanceClock(limited, time.Hour, func(view.DueEvent) error { return nil })
		if limited.Err() != nil {
			t.Fatalf("the advance did not end by itself: %v", err)
		}
		wantError(t, err, operate.ErrUnknown, west+" could not be reached")
	})
}
