package node_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// awsLikeCluster starts two Regions with the lag profile aws-like.
func awsLikeCluster(t *testing.T) *nodetest.Cluster {
	var settings []*replication.LiveSettings
	c := nodetest.NewWith(t, func(config *node.Config) {
		settings = append(settings, config.Replication)
	}, 1, "us-east-1", "eu-west-1")
	c.Ready()
	c.AwaitFeatureLevel()
	c.AwaitReplication(eastNode)
	lag := must(lagprofile.Preset("aws-like"))(t)
	for _, s := range settings {
		ok(t, s.Set(replication.Settings{Format: replication.SettingsFormat, Version: 1, Lag: lag}))
	}
	return c
}

// The primary learns of a replica's changes at least 100 ms late here. A client that has seen a
// change in the replica's Region must still be able to rely on it in the primary's.
func TestPrimaryDoesNotRejectFromDelayedStatus(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := awsLikeCluster(t)
		ctx, local, remote := t.Context(), c.Client(eastNode), c.Client(westNode)
		await := func(name string, id *string, state types.KeyState) {
			t.Helper()
			for deadline := time.Now().Add(time.Minute); describeKey(c, name, id).KeyState != state; {
				if time.Now().After(deadline) {
					t.Fatalf("the key in %s did not become %s", name, state)
				}
				time.Sleep(20 * time.Millisecond)
			}
		}
		rejected := func(err error, text string) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want an error with %q", err, text)
			}
		}
		newReplica := func() *string {
			id := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
			ok(t, replicateToWest(t, local, id))
			rejected(movePrimaryToWest(t, local, id), "is creating")
			rejected(replicateToWest(t, local, id), "AlreadyExistsException")
			await(westNode, id, types.KeyStateEnabled)
			return id
		}
		promote := func(id *string) {
			t.Helper()
			ok(t, movePrimaryToWest(t, local, id))
			await(eastNode, id, types.KeyStateEnabled)
			key := describeKey(c, westNode, id)
			if role := key.MultiRegionConfiguration.MultiRegionKeyType; role != types.MultiRegionKeyTypePrimary {
				t.Errorf("the key is a %s after the move", role)
			}
		}

		promote(newReplica())

		id := newReplica()
		must(remote.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: id}))(t)
		time.Sleep(2 * time.Second)
		must(remote.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: id}))(t)
		rejected(movePrimaryToWest(t, local, id), "DisabledException")
		must(remote.EnableKey(ctx, &kms.EnableKeyInput{KeyId: id}))(t)
		promote(id)

		id = create(c, kms.CreateKeyInput{MultiRegion: new(true), Origin: types.OriginTypeExternal}).KeyId
		one, two := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
		ok(t, importMaterial(t, local, kms.ImportKeyMaterialInput{KeyId: id}, one))
		ok(t, replicateToWest(t, local, id))
		next := kms.ImportKeyMaterialInput{KeyId: id, ImportType: types.ImportTypeNewKeyMaterial}
		ok(t, importMaterial(t, local, next, two))
		time.Sleep(3 * time.Second)
		_, err := local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id})
		rejected(err, "has not been imported for replicas")
		ok(t, importMaterial(t, remote, kms.ImportKeyMaterialInput{KeyId: id}, two))
		must(local.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: id}))(t)

		id = newReplica()
		deletion := &kms.ScheduleKeyDeletionInput{KeyId: id, PendingWindowInDays: new(int32(7))}
		must(remote.ScheduleKeyDeletion(ctx, deletion))(t)
		time.Sleep(2 * time.Second)
		advance(c, 7, westNode)
		await(westNode, id, gone)
		ok(t, replicateToWest(t, local, id))
	})
}
