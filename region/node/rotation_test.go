package node_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestRotationEndsBeforeResponse checks that, without lag, consecutive requests each rotate a
// multi-Region key, and that an unreachable replica does not block the response.
func TestRotationEndsBeforeResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		ctx, client, id := t.Context(), c.Client(eastNode), replicated(c, kms.CreateKeyInput{})
		for want := 1; want <= 5; want++ {
			must(client.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
			list := must(client.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: id}))(t)
			if len(list.Rotations) != want {
				t.Fatalf("%d rotations after %d requests", len(list.Rotations), want)
			}
		}
		c.Stop(westNode)
		must(client.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
		status := must(client.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: id}))(t)
		if status.OnDemandRotationStartDate == nil {
			t.Error("the rotation ended without the replica")
		}
	})
}

// TestAWSLikeDurations checks the table of recorded durations in docs/replication.md, in virtual
// time.
func TestAWSLikeDurations(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := awsLikeCluster(t)
		ctx, local, remote := t.Context(), c.Client(eastNode), c.Client(westNode)

		// takes polls until done. The limits allow for the polling interval and the scheduler's.
		takes := func(what string, least, most float64, done func() bool) {
			t.Helper()
			start := time.Now()
			for !done() && time.Since(start) < 10*time.Minute {
				time.Sleep(50*time.Millisecond + time.Since(start)/100)
			}
			if took := time.Since(start).Seconds(); took < least-0.1 || took > most*1.02+0.3 {
				t.Errorf("%s took %.1f s, want %v to %v s", what, took, least, most)
			}
		}
		is := func(name string, id *string, state types.KeyState) func() bool {
			return func() bool { return describeKey(c, name, id).KeyState == state }
		}
		rotate := func(id *string) func() bool {
			must(local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)
			return func() bool {
				status := must(local.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: id}))(t)
				return status.OnDemandRotationStartDate == nil
			}
		}

		takes("a single-Region rotation", 100, 165, rotate(create(c, kms.CreateKeyInput{}).KeyId))

		id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
		ok(t, replicateToWest(t, local, id))
		takes("Creating", 2, 3, is(westNode, id, types.KeyStateEnabled))
		takes("a multi-Region rotation", 460, 460, rotate(id))
		time.Sleep(2 * time.Second)
		ok(t, movePrimaryToWest(t, local, id))
		takes("Updating", 2.7, 5.6, is(eastNode, id, types.KeyStateEnabled))

		must(remote.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}))(t)
		must(local.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}))(t)
		advance(c, 7, eastNode)
		c.Eventually("the primary's waiting period starts", is(westNode, id, types.KeyStatePendingDeletion))
		if left := time.Until(*describeKey(c, westNode, id).DeletionDate).Round(time.Hour); left != 9*24*time.Hour {
			t.Errorf("the primary is deleted in %v, want 48 hours and 7 days", left)
		}

		id = create(c, kms.CreateKeyInput{MultiRegion: new(true), Origin: types.OriginTypeExternal}).KeyId
		one, two := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
		ok(t, importMaterial(t, local, kms.ImportKeyMaterialInput{KeyId: id}, one))
		ok(t, replicateToWest(t, local, id))
		takes("creating an imported replica", 0, 0.3, is(westNode, id, types.KeyStatePendingImport))
		time.Sleep(2 * time.Second)
		ok(t, importMaterial(t, local, kms.ImportKeyMaterialInput{KeyId: id, ImportType: types.ImportTypeNewKeyMaterial}, two))
		time.Sleep(800 * time.Millisecond)
		ok(t, importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id}, two))
		time.Sleep(800 * time.Millisecond)
		takes("an imported rotation", 17, 48, rotate(id))
	})
}
