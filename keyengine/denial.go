package keyengine

import (
	"cmp"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// RemoteDenial returns the Denial for the error with which the Region of key rejected a ReplicateKey or
// UpdatePrimaryRegion, or nil if policies did not cause it. Regions exchange only an error's code and message, so the
// Denial holds the inputs of all of that Region's checks.
func RemoteDenial(err *kmsapi.Error, check kmsapi.Check, key arn.Key, kind KeyKind, now int64) *kmsapi.Denial {
	if err.Code != kmsapi.AccessDeniedException && err.Message != lockoutMessage {
		return nil
	}
	return &kmsapi.Denial{
		Check:    check,
		Resource: key.String(),
		Region:   key.Region,
		AtMillis: now,
		Context: policy.Values{
			"kms:keyspec":   {kind.Spec},
			"kms:keyusage":  {kind.Usage},
			"kms:keyorigin": {kind.Origin},
		},
	}
}

// RepeatCheck repeats the check that denied a KMS request, for the callbacks in f.Auth to observe. f describes
// that request, and v is the state of the Region that made the check.
func (v *View) RepeatCheck(f Facts, d *kmsapi.Denial) error {
	permission := strings.TrimPrefix(d.Action, "kms:")
	key, _ := arn.ParseKey(d.Resource) // zero for the checks that have no key
	ref := Ref{Account: key.Account, KeyID: key.ID}
	switch d.Check {
	case kmsapi.CheckKey:
		if d.Grant != "" {
			auth := *f.Auth
			auth.Tokens = []GrantRef{{Key: ref, ID: d.Grant}}
			f.Auth = &auth
		}
		return v.CheckPermission(f, permission, d.Resource)
	case kmsapi.CheckIdentity:
		return v.AuthorizeResource(f, permission, d.Resource)
	case kmsapi.CheckKeyRole:
		return v.authorizeRoleCreation(f)
	case kmsapi.CheckLockout:
		doc, err := policy.Parse(val(kmsapi.Member[*string](f.Auth.Input, "Policy")))
		if err != nil {
			return err
		}
		var t *target // nil for CreateKey
		if _, replaces := f.Auth.Input.(*kmsapi.PutKeyPolicyRequest); replaces {
			t, err = v.find(ref)
			if err != nil {
				return err
			}
		}
		return v.checkLockout(f, ref, t, doc)
	case kmsapi.CheckReplica:
		return v.repeatReplicaChecks(f, ref, d)
	case kmsapi.CheckPrimary:
		return v.AuthorizePrimary(f, ref)
	}
	return validationError("a check of the kind %.40q cannot be repeated", d.Check)
}

func (v *View) repeatReplicaChecks(f Facts, ref Ref, d *kmsapi.Denial) error {
	kind := KeyKind{
		Spec:   cmp.Or(d.Context["kms:keyspec"]...),
		Usage:  cmp.Or(d.Context["kms:keyusage"]...),
		Origin: cmp.Or(d.Context["kms:keyorigin"]...),
	}
	in := f.Auth.Input // ReplicateKey, or the CreateKey that the replica's Region logs for it
	init := family.Init{
		Policy:       val(kmsapi.Member[*string](in, "Policy")),
		BypassSafety: val(kmsapi.Member[*bool](in, "BypassPolicyLockoutSafetyCheck")),
	}
	for _, t := range kmsapi.Member[[]kmsapi.Tag](in, "Tags") {
		init.Tags = append(init.Tags, family.Tag{Key: val(t.TagKey), Value: val(t.TagValue)})
	}
	return v.AuthorizeReplica(f, ref, kind, init)
}
