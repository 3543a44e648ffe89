package seed

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Seeding acts as the account's root, which a key's own policy need not allow. Such a key is
// therefore created with a setup policy, and gets its own policy in the last step. The setup policy
// allows no cryptographic operation, and its Id marks the key as unfinished if the run is
// interrupted.
const (
	setupPolicyID     = `"meridian-seed-in-progress"`
	setupPolicyFormat = `{"Version": "2012-10-17", "Id": ` + setupPolicyID + `, "Statement": [{
  "Effect": "Allow", "Principal": {"AWS": "arn:%s:iam::%s:root"}, "Resource": "*",
  "Action": ["kms:CreateAlias", "kms:CreateGrant", "kms:DeleteImportedKeyMaterial", "kms:DescribeKey", "kms:DisableKey",
    "kms:EnableKey", "kms:EnableKeyRotation", "kms:GetKeyPolicy", "kms:GetParametersForImport", "kms:ImportKeyMaterial",
    "kms:ListGrants", "kms:PutKeyPolicy", "kms:ReplicateKey", "kms:RotateKeyOnDemand",
    "kms:CancelKeyDeletion", "kms:ScheduleKeyDeletion"]}]}`
)

func (s seeder) setupPolicy(region string) *string {
	return new(fmt.Sprintf(setupPolicyFormat, arn.PartitionOf(region), s.account))
}

// needsSetupPolicy reports whether k must be created with a temporary policy, either because its
// own policy might deny a later step, or to mark it as unfinished. Aliases and replicas need no
// mark, because every run adds those that are missing.
func (k *Key) needsSetupPolicy() bool {
	rotates := k.RotationDays != 0 || len(k.rotations) > 0
	mark := len(k.Grants) > 0 || k.Disabled || k.pendingDeletion || rotates || (k.External() && k.Material != nil)
	if k.Create.Policy == nil {
		return mark
	}
	return (mark || len(k.Aliases)+len(k.Replicas) > 0) && validPolicy(k.Create.Policy)
}

// needsSetupPolicy is like [Key.needsSetupPolicy] for a replica of k. A replica's own policy might
// also deny waiting for it.
func (r *Replica) needsSetupPolicy(k *Key) bool {
	if r.Replicate.Policy == nil {
		return len(r.Grants) > 0 || r.Disabled || r.pendingDeletion || (k.External() && k.Material != nil)
	}
	return validPolicy(r.Replicate.Policy)
}

// validPolicy reports whether text is a key policy. A malformed policy is sent with the request that
// creates the key, so that the request fails and leaves nothing behind.
func validPolicy(text *string) bool {
	return text != nil && policy.Diagnose(*text) == nil
}

// hasSetupPolicy reports whether an existing primary or replica still has the temporary setup
// policy, which means that an earlier seeding run did not finish it.
func (s seeder) hasSetupPolicy(ctx context.Context, region, id string) (bool, error) {
	var out kmsapi.GetKeyPolicyResponse
	err := s.call(ctx, region, "GetKeyPolicy", &kmsapi.GetKeyPolicyRequest{KeyId: &id}, &out)
	if errors.As(err, new(*adminapi.APIError)) { // the key was deleted, or its own policy denies the request
		return false, nil
	}
	return strings.Contains(text(out.Policy), setupPolicyID), err
}
