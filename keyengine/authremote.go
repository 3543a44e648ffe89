package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// KeyKind holds the key spec, usage and origin of a key that another Region asks to replicate here.
// The fields are empty when a denial is explained whose audit record lacks them.
type KeyKind struct{ Spec, Usage, Origin string }

// AuthorizeReplica authorizes ReplicateKey in the destination Region. The caller must be allowed to
// create and tag a key of this kind, and the replica's policy must pass the lockout safety check.
func (v *View) AuthorizeReplica(f Facts, ref Ref, kind KeyKind, init family.Init) error {
	if f.Auth == nil { // an internal request needs no authorization
		return nil
	}
	// Authorize the CreateKey request that KMS makes here on the caller's behalf.
	in := &kmsapi.CreateKeyRequest{
		Tags:                           apiTags(init.Tags),
		MultiRegion:                    new(true),
		BypassPolicyLockoutSafetyCheck: new(init.BypassSafety),
	}
	if kind.Spec != "" {
		in.KeySpec = new(kmsapi.KeySpec(kind.Spec))
		in.KeyUsage = new(kmsapi.KeyUsageType(kind.Usage))
		in.Origin = new(kmsapi.OriginType(kind.Origin))
	}
	auth := *f.Auth
	auth.Overrides = policy.Values{"kms:multiregionkeytype": {"REPLICA"}}
	auth.ViaService = viaKMS
	auth.Input = in
	f.Auth = &auth
	if err := v.authorizeCreate(f, "CreateKey", in.Tags); err != nil {
		return err
	}
	if init.Policy == "" { // the default key policy needs no check
		return nil
	}
	doc, err := policy.Parse(init.Policy)
	if err != nil {
		return err
	}
	var noExistingKey *target
	return v.checkNewPolicy(f, ref, noExistingKey, doc, in.BypassPolicyLockoutSafetyCheck)
}

// ReplicaAuditEntry returns the CreateKey request and response that the destination Region writes
// to its audit log when another Region replicates a key to it.
func ReplicaAuditEntry(
	p Place, r *family.Record, init family.Init,
) (*kmsapi.CreateKeyRequest, *kmsapi.CreateKeyResponse) {
	in := &kmsapi.CreateKeyRequest{
		BypassPolicyLockoutSafetyCheck: new(init.BypassSafety),
		Description:                    new(init.Description),
		MultiRegion:                    new(true),
		KeySpec:                        new(kmsapi.KeySpec(r.Spec)),
		KeyUsage:                       new(kmsapi.KeyUsageType(r.Usage)),
		Origin:                         new(kmsapi.OriginType(r.Origin)),
		Tags:                           apiTags(init.Tags),
	}
	if init.Policy != "" {
		in.Policy = new(init.Policy)
	}
	m := sharedMetadata(p, p.Region, Ref{Account: r.Account, KeyID: r.KeyID}, r)
	m.Description = new(init.Description)
	m.Enabled = new(false)
	m.KeyState = new(kmsapi.KeyStateCreating)
	return in, &kmsapi.CreateKeyResponse{KeyMetadata: m}
}

// AuthorizePrimary authorizes UpdatePrimaryRegion in the Region that is to become primary.
func (v *View) AuthorizePrimary(f Facts, ref Ref) error {
	if f.Auth == nil {
		return nil
	}
	a := *f.Auth
	a.ViaService = viaKMS
	a.Input = &kmsapi.UpdatePrimaryRegionRequest{PrimaryRegion: new(v.place.Region)}
	f.Auth = &a
	t, err := v.find(ref)
	if err != nil {
		return nil // PrecheckPrimary reports the missing key
	}
	return t.authorize(f, "UpdatePrimaryRegion")
}

// CheckPermission authorizes one permission, given without the "kms:" prefix, on the key keyID. An
// empty keyID means the resource "*", or for TagResource a new key.
// It returns an API error if access is denied or the key does not exist.
func (v *View) CheckPermission(f Facts, permission, keyID string) error {
	if keyID == "" && permission == "TagResource" {
		return v.authorizeNewTags(f)
	}
	if keyID == "" {
		return v.AuthorizeResource(f, permission, "*")
	}
	t, err := v.locate(f, permission, keyID, byKeyOrAlias)
	if err != nil {
		return err
	}
	if permission == "RetireGrant" && f.Auth != nil {
		return t.authorizeAnyRetire(f)
	}
	return t.authorize(f, permission)
}

// IsPermission reports whether permission, given without the "kms:" prefix, is a KMS IAM action.
func IsPermission(permission string) bool {
	_, ok := kmsapi.Lookup(operationOf(permission))
	return ok && permission != "ReEncrypt"
}

// override returns the values of a condition key that is set explicitly in a.Overrides.
func (a *AuthRequest) override(key string) ([]string, bool) {
	values, ok := a.Overrides[key]
	return values, ok
}

// Owner returns the account that owns the key or alias id. If id is not an ARN, Owner searches all
// accounts and returns the first match, or "" if there is none.
func (v *View) Owner(id string) string {
	name, err := arn.Parse(id)
	if err != nil || name.Account != "" {
		return name.Account
	}
	for row := range v.rows.Scan([]byte(prefixCount), nil) {
		account := string(row[len(prefixCount):])
		if name.Form.IsAlias() {
			if _, ok := v.alias(account, name.ID); ok {
				return account
			}
		} else if l, ok := v.Family(Ref{Account: account, KeyID: name.ID}); ok && live(l) {
			return account
		}
	}
	return ""
}
