package keyengine

import "github.com/meridian-kms/meridian/keyengine/kmsapi"

// RevokeGrant is the command that deletes a grant on behalf of a key administrator.
type RevokeGrant struct{ Request *kmsapi.RevokeGrantRequest }

func (c RevokeGrant) decide(d *draft) (any, error) {
	t, err := d.grantToDelete("RevokeGrant", c.Request.KeyId, c.Request.GrantId, c.Request.DryRun)
	if err != nil {
		return nil, err
	}
	d.emit(GrantRevoked{Account: t.ref.Account, KeyID: t.ref.KeyID, GrantID: *c.Request.GrantId})
	return nil, nil
}

// RetireGrant is the command that deletes a grant on behalf of its grantee or retiring principal.
// Token is the decoded GrantToken parameter, or nil if the request has none.
type RetireGrant struct {
	Request *kmsapi.RetireGrantRequest
	Token   *GrantRef
}

func (c RetireGrant) decide(d *draft) (any, error) {
	in := c.Request
	keyID, grantID := in.KeyId, in.GrantId
	switch {
	case in.GrantToken != nil && (keyID != nil || grantID != nil):
		return nil, validationError("Specify either a grant token, or a grant ID and a key, not both.")
	case in.GrantToken != nil && c.Token == nil:
		panic("keyengine: RetireGrant has a GrantToken but no decoded Token")
	case in.GrantToken != nil:
		keyID, grantID = new(d.place.keyARN(d.place.Region, c.Token.Key)), new(c.Token.ID)
	case keyID == nil || grantID == nil:
		return nil, validationError("Specify either a grant token, or a grant ID and a key.")
	}
	t, err := d.grantToDelete("RetireGrant", keyID, grantID, in.DryRun)
	if err != nil {
		return nil, err
	}
	d.emit(GrantRetired{Account: t.ref.Account, KeyID: t.ref.KeyID, GrantID: *grantID})
	return nil, nil
}

// grantToDelete validates and authorizes RevokeGrant or RetireGrant and returns the grant's key.
// RevokeGrant is authorized on the key, before the grant is read. RetireGrant is authorized
// afterwards, because the grant itself says who may retire it.
func (d *draft) grantToDelete(op string, keyID, grantID *string, dry *bool) (*target, error) {
	retiring := op == "RetireGrant"
	acceptedIDs := byKey // a key ID or key ARN
	if retiring {
		acceptedIDs = byARN
	}
	t, err := d.locate(d.facts, op, val(keyID), acceptedIDs)
	if err != nil {
		return nil, err
	}
	if !retiring {
		if err := t.authorize(d.facts, op); err != nil {
			return nil, err
		}
	}
	if err := checkGrantID(*grantID); err != nil {
		return nil, err
	}
	g, ok := d.Grant(GrantRef{t.ref, *grantID})
	switch {
	case !ok && retiring: // AWS denies access here, even to the key's owner
		const denied = "User: %s is not authorized to perform: kms:RetireGrant on this resource " +
			"because the resource does not exist in this Region, no resource-based policies allow access, " +
			"or a resource-based policy explicitly denies access"
		return nil, apiError(kmsapi.AccessDeniedException, denied, d.facts.Caller.ARN)
	case !ok:
		return nil, apiError(kmsapi.NotFoundException, "Grant ID %s not found", *grantID)
	}
	if retiring {
		if err := t.authorizeRetire(d.facts, *grantID, g); err != nil {
			return nil, err
		}
	}
	if err := t.checkState(op); err != nil {
		return nil, err
	}
	return t, dryRun(dry) // DryRunOperationException if the request sets DryRun
}

// checkGrantID returns InvalidGrantIdException if id is malformed.
func checkGrantID(id string) error {
	if validGrantID(id) {
		return nil
	}
	return apiError(kmsapi.InvalidGrantIdException, "Invalid grant ID %s", id)
}
