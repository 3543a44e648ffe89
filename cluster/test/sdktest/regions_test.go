package sdktest

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

const (
	east, west = "us-east-1", "eu-west-1"
	day        = 24 * time.Hour
)

// replicate replicates a key to eu-west-1 and waits until the replica reaches state.
func (fx *fixture) replicate(t *testing.T, in kms.ReplicateKeyInput, state types.KeyState) *kms.ReplicateKeyOutput {
	t.Helper()
	in.ReplicaRegion = new(west)
	out := must[kms.ReplicateKeyOutput](t)(fx.east.ReplicateKey(t.Context(), &in))
	fx.cluster.Eventually("the replica is "+string(state), func() bool { return fx.stateOf(t, fx.west, in.KeyId) == state })
	fx.cluster.AwaitReplication(west + "/1") // wait until the primary's Region has the replica's status
	return out
}

// stateOf returns a key's state, or "" if the key does not exist.
func (fx *fixture) stateOf(t *testing.T, client *kms.Client, id *string) types.KeyState {
	d, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id})
	var gone *types.NotFoundException
	if errors.As(err, &gone) {
		return ""
	}
	ok(t, err)
	return d.KeyMetadata.KeyState
}

// severalRegions tests replication, UpdatePrimaryRegion and deletion of a multi-Region key.
func severalRegions(t *testing.T, fx *fixture) {
	ctx := t.Context()
	key := create(t, fx.east, kms.CreateKeyInput{MultiRegion: new(true), Description: new("primary")})
	policy := policyOf(root)
	out := fx.replicate(t, kms.ReplicateKeyInput{
		KeyId: key.KeyId, Description: new("replica"), Policy: &policy, Tags: tags(1), BypassPolicyLockoutSafetyCheck: true,
	}, types.KeyStateEnabled)
	equal(t, "ReplicaPolicy", *out.ReplicaPolicy, policy)
	equal(t, "ReplicaTags", *out.ReplicaTags[0].TagKey, "key-00")
	equal(t, "ReplicaTags", *out.ReplicaTags[0].TagValue, "value")
	m := out.ReplicaKeyMetadata
	equal(t, "the replica's state", m.KeyState, types.KeyStateCreating)
	equal(t, "the replica's ARN", *m.Arn, "arn:aws:kms:eu-west-1:"+account+":key/"+*key.KeyId)
	equal(t, "the replica's description", *m.Description, "replica")
	equal(t, "MultiRegionKeyType", m.MultiRegionConfiguration.MultiRegionKeyType, types.MultiRegionKeyTypeReplica)
	remote := describe(t, fx.west, key.KeyId)
	equal(t, "CurrentKeyMaterialId", *remote.CurrentKeyMaterialId, *key.CurrentKeyMaterialId)
	equal(t, "the primary", *remote.MultiRegionConfiguration.PrimaryKey.Arn, *key.Arn)
	equal(t, "the primary's Region", *remote.MultiRegionConfiguration.PrimaryKey.Region, east)
	equal(t, "the replica", *remote.MultiRegionConfiguration.ReplicaKeys[0].Arn, *m.Arn)
	equal(t, "the replica's Region", *remote.MultiRegionConfiguration.ReplicaKeys[0].Region, west)

	replica := key.KeyId
	fails(t, fx.west, "ReplicateKey", "UnsupportedOperation", &kms.ReplicateKeyInput{KeyId: replica, ReplicaRegion: new(east)})
	fails(t, fx.west, "RotateKeyOnDemand", "UnsupportedOperation", &kms.RotateKeyOnDemandInput{KeyId: replica})
	fails(t, fx.east, "ReplicateKey", "AlreadyExists", &kms.ReplicateKeyInput{KeyId: key.KeyId, ReplicaRegion: new(west)})
	encrypted := must[kms.EncryptOutput](t)(fx.west.Encrypt(ctx, &kms.EncryptInput{KeyId: replica, Plaintext: []byte("over the sea")}))
	decrypted := must[kms.DecryptOutput](t)(fx.east.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: encrypted.CiphertextBlob, KeyId: key.KeyId}))
	equal(t, "Decrypt's KeyId in the other Region", *decrypted.KeyId, *key.Arn)

	must[kms.UpdatePrimaryRegionOutput](t)(fx.east.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: key.KeyId, PrimaryRegion: new(west)}))
	fx.cluster.Eventually("the primary has moved", func() bool {
		local, remote := describe(t, fx.east, key.KeyId), describe(t, fx.west, key.KeyId)
		return local.KeyState == types.KeyStateEnabled && local.MultiRegionConfiguration.MultiRegionKeyType == types.MultiRegionKeyTypeReplica &&
			remote.KeyState == types.KeyStateEnabled && remote.MultiRegionConfiguration.MultiRegionKeyType == types.MultiRegionKeyTypePrimary
	})
	scheduled := must[kms.ScheduleKeyDeletionOutput](t)(fx.west.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: key.KeyId, PendingWindowInDays: new(int32(9))}))
	equal(t, "the primary's state", scheduled.KeyState, types.KeyStatePendingReplicaDeletion)
	equal(t, "DeletionDate is set", scheduled.DeletionDate != nil, false)
	equal(t, "the window", *scheduled.PendingWindowInDays, 9)
	equal(t, "PendingDeletionWindowInDays", val(describe(t, fx.west, key.KeyId).PendingDeletionWindowInDays), 9)
	output := fails(t, fx.west, "Encrypt", "KMSInvalidState", &kms.EncryptInput{KeyId: key.KeyId, Plaintext: []byte("x")})
	equal(t, "error message", output, *m.Arn+" is pending replica deletion.")
}

// partitioned tests states that persist only during a partition between Regions: a rotation and an
// UpdatePrimaryRegion in progress.
func partitioned(t *testing.T, fx *fixture) {
	ctx := t.Context()
	rotates := create(t, fx.east, kms.CreateKeyInput{MultiRegion: new(true)})
	fx.replicate(t, kms.ReplicateKeyInput{KeyId: rotates.KeyId}, types.KeyStateEnabled)
	imported := create(t, fx.east, kms.CreateKeyInput{MultiRegion: new(true), Origin: types.OriginTypeExternal})
	must[kms.ImportKeyMaterialOutput](t)(fx.east.ImportKeyMaterial(ctx, oaepImportInput(t, fx.east, kms.ImportKeyMaterialInput{KeyId: imported.KeyId}, bytes.Repeat([]byte{7}, 32))))
	fx.replicate(t, kms.ReplicateKeyInput{KeyId: imported.KeyId}, types.KeyStatePendingImport)
	must[kms.ImportKeyMaterialOutput](t)(fx.west.ImportKeyMaterial(ctx, oaepImportInput(t, fx.west, kms.ImportKeyMaterialInput{KeyId: imported.KeyId}, bytes.Repeat([]byte{7}, 32))))

	fx.cluster.AwaitReplication(east + "/1")
	fx.cluster.AwaitReplication(west + "/1")
	fx.cluster.Faults(fault.Rule{Kind: fault.Partition, A: east, B: west})
	must[kms.RotateKeyOnDemandOutput](t)(fx.east.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: rotates.KeyId}))
	status := must[kms.GetKeyRotationStatusOutput](t)(fx.east.GetKeyRotationStatus(ctx, &kms.GetKeyRotationStatusInput{KeyId: rotates.KeyId}))
	equal(t, "rotation in progress", status.OnDemandRotationStartDate != nil, true)
	must[kms.RotateKeyOnDemandOutput](t)(fx.east.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: rotates.KeyId})) // joins the first
	equal(t, "the material is used already", *describe(t, fx.east, rotates.KeyId).CurrentKeyMaterialId != *rotates.CurrentKeyMaterialId, false)

	must[kms.UpdatePrimaryRegionOutput](t)(fx.east.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: imported.KeyId, PrimaryRegion: new(west)}))
	m := describe(t, fx.east, imported.KeyId)
	equal(t, "KeyState during UpdatePrimaryRegion", m.KeyState, types.KeyStateUpdating)
	equal(t, "Enabled", m.Enabled, false)
	must[kms.EncryptOutput](t)(fx.east.Encrypt(ctx, &kms.EncryptInput{KeyId: imported.KeyId, Plaintext: []byte("x")}))
	for operation, in := range map[string]any{
		"DeleteImportedKeyMaterial": &kms.DeleteImportedKeyMaterialInput{KeyId: imported.KeyId},
		"DisableKey":                &kms.DisableKeyInput{KeyId: imported.KeyId},
		"ScheduleKeyDeletion":       &kms.ScheduleKeyDeletionInput{KeyId: imported.KeyId},
	} {
		equal(t, operation+" error message", fails(t, fx.east, operation, "KMSInvalidState", in), *m.Arn+" is updating.")
	}

	fx.cluster.Faults()
	fx.cluster.Eventually("the rotation and UpdatePrimaryRegion have completed", func() bool {
		return *describe(t, fx.west, rotates.KeyId).CurrentKeyMaterialId != *rotates.CurrentKeyMaterialId &&
			describe(t, fx.west, imported.KeyId).MultiRegionConfiguration.MultiRegionKeyType == types.MultiRegionKeyTypePrimary
	})
}

// timePasses advances Region time to test import token expiry, automatic rotation and scheduled
// deletion.
func timePasses(t *testing.T, fx *fixture) {
	ctx, c := t.Context(), fx.east
	external := create(t, c, kms.CreateKeyInput{Origin: types.OriginTypeExternal})
	late := oaepImportInput(t, c, kms.ImportKeyMaterialInput{KeyId: external.KeyId}, bytes.Repeat([]byte{1}, 32))
	deleted, rotates := create(t, c, kms.CreateKeyInput{}), create(t, c, kms.CreateKeyInput{})
	must[kms.ScheduleKeyDeletionOutput](t)(c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: deleted.KeyId}))
	must[kms.EnableKeyRotationOutput](t)(c.EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: rotates.KeyId, RotationPeriodInDays: new(int32(90))}))

	fx.advance(t, 90*day-10*time.Minute)
	output := fails(t, c, "ImportKeyMaterial", "ExpiredImportToken", late)
	equal(t, "error message is set", output != "", true)
	fails(t, c, "DescribeKey", "NotFound", &kms.DescribeKeyInput{KeyId: deleted.KeyId})
	fails(t, c, "RotateKeyOnDemand", "Conflict", &kms.RotateKeyOnDemandInput{KeyId: rotates.KeyId})
	fx.advance(t, 91*day)
	list := must[kms.ListKeyRotationsOutput](t)(c.ListKeyRotations(ctx, &kms.ListKeyRotationsInput{KeyId: rotates.KeyId})).Rotations
	if len(list) != 1 || list[0].RotationType != types.RotationTypeAutomatic {
		t.Errorf("the rotations are %+v", list)
	}
}

// advance sets the clock offset of us-east-1 and waits until all overdue key actions have run.
func (fx *fixture) advance(t *testing.T, offset time.Duration) {
	t.Helper()
	admin, err := fx.cluster.Connect(east + "/1")
	ok(t, err)
	_, err = admin.AdvanceClock(t.Context(), offset.Milliseconds())
	ok(t, err)
	fx.cluster.Eventually("all overdue actions have run", func() bool {
		k, err := admin.Clock(t.Context())
		return err == nil && !k.Overdue
	})
}
