package keyengine

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// checkState rejects op if the key is AWS managed or its state does not allow op, according to the key
// state table in package family.
func (t *target) checkState(op string) error {
	if err := t.checkOwner(op); err != nil {
		return err
	}
	if inCustomStore(t.local.Record.Origin) { // for these keys AWS reports origin and availability before the state
		if err := t.checkOriginAllows(op); err != nil {
			return err
		}
		if encrypts(op) && t.unavailable() {
			return apiError(kmsapi.KMSInvalidStateException, "%s is unavailable.", t.arn)
		}
	}
	err := t.local.Allows(op)
	if err == nil {
		return nil
	}
	r := err.(*family.Rejection)
	if r.Cause == family.StatePendingImport { // the only state that AWS checks after the key's origin
		if err := t.checkOriginAllows(op); err != nil {
			return err
		}
	}
	return t.rejectionError(r)
}

// checkOriginAllows rejects operations that the key's origin does not support. Import requires
// EXTERNAL and automatic rotation requires AWS_KMS. Keys in custom key stores support neither
// rotation nor data key pairs.
func (t *target) checkOriginAllows(op string) error {
	origin := t.local.Record.Origin
	switch op {
	case "EnableKeyRotation", "DisableKeyRotation":
		if origin == family.OriginAWS {
			return nil
		}
	case "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
		"RotateKeyOnDemand", "GetKeyRotationStatus", "ListKeyRotations":
		if !inCustomStore(origin) {
			return nil
		}
	case "GetParametersForImport", "ImportKeyMaterial", "DeleteImportedKeyMaterial":
		if origin == family.OriginExternal {
			return nil
		}
	default:
		return nil
	}
	return apiError(kmsapi.UnsupportedOperationException,
		"%s origin is %s which is not valid for this operation.", t.arn, origin)
}

// rejectionErrors maps each rejection cause to an AWS error code and message format, in which %s is
// the key's ARN. A cause without an entry is reported as "unavailable". The table is read-only.
var rejectionErrors = [family.StateSuspended + 1]struct{ code, format string }{
	family.NotFound:           {kmsapi.NotFoundException, "Key '%s' does not exist"},
	family.NoReplica:          {kmsapi.ValidationException, "%s does not have a replica key in the specified Region."},
	family.AlreadyExists:      {kmsapi.AlreadyExistsException, "%s already exists."},
	family.NotMultiRegion:     {kmsapi.UnsupportedOperationException, "%s is not a multi-region key."},
	family.NotPrimary:         {kmsapi.UnsupportedOperationException, "%s is not a multi-region primary key."},
	family.TargetIsSelf:       {kmsapi.UnsupportedOperationException, "%s is already the multi-Region primary key."},
	family.StateDisabled:      {kmsapi.DisabledException, "%s is disabled."},
	family.StatePending:       {kmsapi.KMSInvalidStateException, "%s is pending deletion."},
	family.StatePendingImport: {kmsapi.KMSInvalidStateException, "%s is pending import."},
	family.StateCreating:      {kmsapi.KMSInvalidStateException, "%s is creating."},
	family.StateUpdating:      {kmsapi.KMSInvalidStateException, "%s is updating."},
	family.NotPendingDeletion: {kmsapi.KMSInvalidStateException, "%s is not pending deletion."},
	family.RotationInProgress: {kmsapi.ConflictException, "A rotation of %s is already in progress."},
	family.MaterialUnknown:    {kmsapi.IncorrectKeyMaterialException, "The key material is not associated with %s."},
	family.NothingToRotate: {
		kmsapi.KMSInvalidStateException, "No available key material pending rotation for the key: %s.",
	},
}

// rejectionError converts a rejection from the key's lifecycle state machine (package family) into the
// error that AWS returns. Errors that depend on the operation, or that name more than the key, are
// built here. The rest come from the table rejectionErrors. t.other holds the target Region or the key
// material ID of the request.
func (t *target) rejectionError(r *family.Rejection) error {
	cause := r.Cause
	keyName := t.arn // how the message names the key
	switch {
	case cause == family.AlreadyExists && t.op == "ReplicateKey":
		return replicaExistsError()
	case cause == family.TargetNotEnabled: // use the table's error for the state of the target Region's replica
		keyName = t.view.place.keyARN(t.errorDetail, t.ref)
		cause = family.CauseOf(r.State)
	case cause == family.NoReplica: // this message of the table has the bare key ID
		keyName = t.ref.KeyID
	case cause == family.MaterialPending:
		const format = "New key material (id: %s) cannot be imported into KMS key %s, " +
			"because another key material (id: %s) is pending rotation."
		return apiError(kmsapi.KMSInvalidStateException, format, t.errorDetail, keyName, t.local.Record.Pending)
	case cause == family.NotImportedByAll:
		return apiError(kmsapi.KMSInvalidStateException,
			"Cannot perform key material rotation: "+
				"Key material has not been imported for replicas of the Multi-Region key.")
	case cause == family.MaterialKnown:
		return apiError(kmsapi.IncorrectKeyMaterialException,
			"Key material (id: %s) being imported as NEW_KEY_MATERIAL is already associated with KMS key %s.",
			t.errorDetail, keyName)
	case cause == family.MaterialUnknown && !t.local.Record.Current.IsZero():
		// The request names material that is not the key's. Report the current material as the expected one.
		return wrongMaterialError(t.local.Record.Current.String())
	case cause == family.NotPrimary && t.op == "UpdatePrimaryRegion":
		return apiError(kmsapi.KMSInvalidStateException, "%s is not a multi-Region primary key.", keyName)
	case cause == family.NotPrimary && strings.Contains(t.op, "Rotat"): // RotateKeyOnDemand or …KeyRotation
		return apiError(kmsapi.UnsupportedOperationException,
			"%s is a multi-region replica key which is not valid for %s.", keyName, t.op)
	}

	entry := rejectionErrors[cause]
	switch {
	case entry.code == "": // not in the table
		return apiError(kmsapi.KMSInvalidStateException, "%s is unavailable.", keyName)
	case cause == family.StatePending && r.State == family.PendingReplicaDeletion:
		return apiError(entry.code, "%s is pending replica deletion.", keyName)
	}
	return apiError(entry.code, entry.format, keyName)
}

// wrongMaterialError returns the error for imported key material whose ID is not the expected id.
func wrongMaterialError(id string) error {
	return apiError(kmsapi.IncorrectKeyMaterialException,
		"Imported key material does not have the expected identifier (%s).", id)
}
