package cause

import (
	"context"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file explains the errors about a key that exists: its state, its role, its kind and its policy.

func (f *failure) wrongState(ctx context.Context) Explanation {
	k, s := f.usedKey(ctx)
	if s == nil {
		return Explanation{}.then("Read the key's state with DescribeKey.")
	}
	if e := f.wrongRole(s); e.Cause != "" {
		return e
	}
	if target := k.in(f.parameter("primaryRegion", "replicaRegion")); target != nil && s.Own.State == keystate.Enabled {
		s = target
	}

	e := because("Key %s was %s in %s.", s.KeyID, s.Own.State, s.Region).and(f.origin(ctx, s))
	ref := keyengine.Ref{Account: s.Shared.Account, KeyID: s.KeyID}
	if s.Shared.MultiRegion && s.Own.State != keystate.Enabled && f.doctor.LostPolicy(ctx, s.Region, ref) {
		return e.and("It has returned from another Region with the default policy, which admits the whole account.").
			then("Do not make it usable before it has its own policy.")
	}
	if f.Operation == "CancelKeyDeletion" {
		return e.then("Cancel a deletion in the Region where it was scheduled. Each replica has its own state.")
	}
	switch state, _, _ := strings.Cut(s.Own.State, ","); state { // "Updating" can be followed by another state
	case keystate.Disabled:
		return e.then("Call EnableKey in %s.%s", s.Region, ownState(s))
	case keystate.PendingDeletion, keystate.PendingReplicaDeletion:
		return e.then("Call CancelKeyDeletion and then EnableKey in %s, or use another key.%s", s.Region, ownState(s))
	case keystate.PendingImport:
		return e.then("Call GetParametersForImport and ImportKeyMaterial in %s. "+
			"Imported key material is not replicated, so each Region needs the same bytes.", s.Region)
	case keystate.Creating:
		return e.and("The replica's key material had not arrived.").then(awaitReplica, s.Region)
	case keystate.Updating:
		return e.and("UpdatePrimaryRegion was still moving the primary.").then(awaitReplica, s.Region)
	}
	return f.unavailableKey(s)
}

func ownState(s *adminapi.KeyState) string {
	if !s.Shared.MultiRegion {
		return ""
	}
	return " The primary and each replica have their own state."
}

// unavailableKey explains KMSInvalidStateException for a key that was enabled.
func (f *failure) unavailableKey(s *adminapi.KeyState) Explanation {
	switch origin := s.Shared.Origin; {
	case origin == "AWS_CLOUDHSM", origin == "EXTERNAL_KEY_STORE":
		return because("Key %s is in a custom key store, which was disconnected or failed the request.", s.KeyID).
			then("Read the store's ConnectionState with DescribeCustomKeyStores, and call ConnectCustomKeyStore.")
	case origin == "EXTERNAL" && f.Operation == "RotateKeyOnDemand":
		return because("A key with imported material rotates only to material that each of its Regions has.").
			then("Import it into the primary as NEW_KEY_MATERIAL, then into each replica, and repeat the request.")
	}
	return Explanation{}.then("`meridian describe %s` shows the key in each Region.", s.KeyID)
}

// primaryOperations lists the operations that a replica rejects. It is read-only.
var primaryOperations = []string{
	"ReplicateKey", "UpdatePrimaryRegion", "EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand",
}

// wrongRole explains an operation that needs a primary key. The result is empty if the key's role was right.
func (f *failure) wrongRole(s *adminapi.KeyState) Explanation {
	needsMultiRegion := f.Operation == "ReplicateKey" || f.Operation == "UpdatePrimaryRegion"
	switch {
	case needsMultiRegion && !s.Shared.MultiRegion:
		return because("Key %s was created without MultiRegion, which cannot be changed later.", s.KeyID).
			then("Call CreateKey with MultiRegion set to true, and use that key.")
	case s.Shared.Primary != f.Region && slices.Contains(primaryOperations, f.Operation):
		return because("Key %s was a replica in %s, and only its primary accepts %s. "+
			"As far as %[2]s knew, the primary was in %[4]s.", s.KeyID, f.Region, f.Operation, s.Shared.Primary).
			then("Send the request to %s, with the key's ID or its ARN there.", s.Shared.Primary)
	}
	return Explanation{}
}

func kindOf(s *adminapi.KeyState) Explanation {
	return because("Key %s has the KeySpec %s, the KeyUsage %s and the Origin %s, which cannot be changed.",
		s.KeyID, s.Shared.Spec, s.Shared.Usage, s.Shared.Origin)
}

func (f *failure) unsupported(ctx context.Context) Explanation {
	_, s := f.usedKey(ctx)
	if s == nil {
		return Explanation{}
	}
	if e := f.wrongRole(s); e.Cause != "" {
		return e
	}
	switch f.Operation {
	case "GetPublicKey":
		return kindOf(s).then("Use an asymmetric key: no other has a public key.")
	case "EnableKeyRotation", "DisableKeyRotation":
		return kindOf(s).then("Use a SYMMETRIC_DEFAULT key with the Origin AWS_KMS: no other rotates automatically.")
	case "RotateKeyOnDemand", "ListKeyRotations":
		return kindOf(s).then("Use a SYMMETRIC_DEFAULT key outside a custom key store: no other can be rotated.")
	case "GetParametersForImport", "ImportKeyMaterial", "DeleteImportedKeyMaterial":
		if s.Shared.Origin != "EXTERNAL" {
			return kindOf(s).then("Call CreateKey with the Origin EXTERNAL, and use that key.")
		}
	}
	return Explanation{}
}

// usages gives the KeyUsage that an operation needs, unless that is ENCRYPT_DECRYPT. It is read-only.
var usages = map[string]string{
	"Sign":               keyspec.SignVerify,
	"Verify":             keyspec.SignVerify,
	"GenerateMac":        keyspec.MAC,
	"VerifyMac":          keyspec.MAC,
	"DeriveSharedSecret": keyspec.KeyAgreement,
	"Encapsulate":        keyspec.Encapsulation,
	"Decapsulate":        keyspec.Encapsulation,
}

const setAlgorithm = "Set %s to one that DescribeKey lists for the key, such as RSAES_OAEP_SHA_256 for RSA. " +
	"The default is SYMMETRIC_DEFAULT."

func (f *failure) wrongUsage(ctx context.Context) Explanation {
	_, s := f.usedKey(ctx)
	if s == nil {
		return Explanation{}
	}
	usage, ok := usages[f.Operation]
	if !ok {
		usage = keyspec.EncryptDecrypt
	}
	isSymmetric := s.Shared.Spec == keyspec.SymmetricDefault
	switch {
	case f.Operation == "ReEncrypt" && !strings.Contains(f.Message, s.KeyID): // either key may be at fault
		return Explanation{}.then("Set the source's and the destination's algorithm to one that DescribeKey lists.")
	case s.Shared.Usage != usage:
		return kindOf(s).then("Call CreateKey with the KeyUsage %s and a KeySpec for it, and use that key.", usage)
	case strings.HasPrefix(f.Operation, "GenerateDataKey"):
		return kindOf(s).then("Use a SYMMETRIC_DEFAULT key.")
	case usage == keyspec.EncryptDecrypt && !isSymmetric:
		return kindOf(s).then(setAlgorithm, "EncryptionAlgorithm")
	}
	return kindOf(s).then("Pass an algorithm that DescribeKey lists for the key.")
}

func (f *failure) alreadyExists(context.Context) Explanation {
	switch f.Operation {
	case "CreateAlias":
		return Explanation{}.then("To point the alias to another key, call UpdateAlias.")
	case "ReplicateKey":
		return because("A key has at most one replica in a Region, even if it is pending deletion or in flight.").
			then("Use the key in %s, where CancelKeyDeletion and EnableKey restore it if needed.",
				f.parameter("replicaRegion"))
	}
	return Explanation{}
}

func (f *failure) invalidARN(context.Context) Explanation {
	text := f.parameter("keyId", "targetKeyId")
	if name, err := arn.Parse(text); err == nil && name.Form.IsAlias() {
		return because("%s does not take an alias for its key, but got %s.", f.Operation, text).
			then("Call DescribeKey with the alias, and pass the KeyId that it returns.")
	}
	if f.Operation == "CreateGrant" || f.Operation == "ListRetirableGrants" {
		return Explanation{}.
			then("Name each principal by the ARN of an account's root, or of a user or role that exists.")
	}
	return Explanation{}
}

// invalidParameter explains those ValidationExceptions whose remedy is another request.
func (f *failure) invalidParameter(ctx context.Context) Explanation {
	switch {
	case f.Operation == "Encrypt" && strings.Contains(f.Message, "'plaintext'") && strings.Contains(f.Message, "4096"):
		return Explanation{}.then("For more than 4,096 bytes, call GenerateDataKey and encrypt locally with that key.")
	case f.Operation == "ReplicateKey" && f.parameter("replicaRegion") == f.Region:
		return because("The request was sent to %s, which is also its ReplicaRegion.", f.Region).
			then("Send ReplicateKey to the primary's Region, and name another one in ReplicaRegion.")
	case f.Operation != "UpdatePrimaryRegion":
		return Explanation{}
	}
	target := f.parameter("primaryRegion")
	if _, s := f.usedKey(ctx); s != nil && target != "" && !hasMember(s.Shared, target) {
		return because("The primary can move only to a Region that has a replica, and %.64q had none.", target).
			then("Call ReplicateKey first, and wait until the replica is Enabled.")
	}
	return Explanation{}
}

// denied explains a denial. The caller shows which policy decided, if any did.
func (f *failure) denied(ctx context.Context) Explanation {
	d := f.record.Meridian.Denial
	if d == nil {
		return Explanation{}
	}
	key, err := arn.ParseKey(d.Resource)
	isForeign := err == nil && key.Account != f.record.UserIdentity.AccountID
	needsOwner := d.Reason == "no-cross-account" || f.Operation == "ListAliases" // which reports a missing key instead
	if isForeign && needsOwner {
		return because("%s never works on a key of another account, whatever the policies and grants allow.",
			f.Operation).then("Use the credentials of account %s, which the key's ARN names.", key.Account)
	}
	if d.Check == kmsapi.CheckMissingKey {
		e := because("The request needs a key that did not exist in this Region, which KMS reports as a denial.")
		if f.Ciphertext != nil && f.Ciphertext.Key.KeyID != "" {
			e = e.and("The ciphertext names the key " + f.Ciphertext.Key.KeyID + ".")
		}
		missing := f.missing(ctx, d.Resource)
		missing.Cause = e.and(missing.Cause).Cause
		return missing
	}

	if err != nil || d.Check != kmsapi.CheckKey {
		return Explanation{Next: allowAdvice(d)}
	}

	var e Explanation
	switch s := f.pastKey(ctx, key.Account, key.ID).in(key.Region); {
	case s == nil:
	case d.Reason == "no-key-policy" && isAWSManaged(s):
		return because("Key %s is an AWS managed key. Nobody can change its policy, which allows its use only "+
			"through its service.", key.ID).then("Use a key that you create with CreateKey.")
	case len(s.Shared.Members) > 1:
		e = because("The key's policy, grants, tags and aliases in %s are its own: they are not replicated.",
			key.Region)
	}
	return e.then("%s", allowAdvice(d))
}

func isAWSManaged(s *adminapi.KeyState) bool {
	return slices.ContainsFunc(s.Own.Aliases, func(alias string) bool {
		return strings.HasPrefix(alias, arn.AWSAliasPrefix)
	})
}

// allowAdvice returns the step that would allow a denied request.
func allowAdvice(d *kmsapi.Denial) string {
	switch {
	case d.Check == kmsapi.CheckReplica, d.Check == kmsapi.CheckPrimary:
		return "Allow the request in the target Region too, which makes its own check."
	case d.Reason == "explicit-deny":
		return "Change the request so that the Deny does not match it, or change that statement. No Allow overrides it."
	case d.Reason == "no-key-policy" && d.Check == kmsapi.CheckSession:
		return "Allow " + d.Action + " for the caller in the role's trust policy."
	case d.Reason == "no-key-policy":
		return "Meet the conditions of a statement or grant that almost matches, or allow " + d.Action +
			" for the caller with PutKeyPolicy or CreateGrant in this Region."
	case d.Reason == "no-identity":
		return "Allow " + d.Action + " in an IAM policy of the caller, in the identity file."
	case d.Reason == "no-session":
		return "Allow " + d.Action + " in the session policy too."
	case d.Reason == "no-boundary":
		return "Allow " + d.Action + " in the caller's permissions boundary too."
	case d.Reason == "no-scp":
		return "Allow " + d.Action + " in the account's service control policies too."
	}
	return ""
}
