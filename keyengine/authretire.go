package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// authorizeRetire checks that the caller may retire the grant g, which depends on the grant's
// retiring principal, grantee and issuer.
func (t *target) authorizeRetire(f Facts, id string, g *Grant) error {
	a := f.Auth
	if a == nil {
		return nil
	}
	check, err := t.retireCheck(f, id, g)
	if check == nil {
		return err
	}
	decision := a.evaluate(&check.request, &check.policies)
	err = a.enforce(kmsapi.CheckKey, &check.request, decision, "")
	if err != nil {
		asAPIError(err).Denial.Grant = id
	}
	return err
}

// retireCheck is like authCheck for retiring g. As for CreateGrant, the grant's constraints supply condition keys.
func (t *target) retireCheck(f Facts, id string, g *Grant) (*authCheck, error) {
	check, err := t.authCheck(f, "RetireGrant")
	if check == nil {
		return nil, err
	}
	who := f.Auth.Caller
	r := &policy.Retirement{
		Grant:     id,
		Grantee:   g.Grantee,
		Retiring:  g.Retiring,
		ByGrantee: g.Allows("RetireGrant", nil) && who.MatchesID(g.GranteeID),
		Issuer:    "arn:" + t.view.place.Partition + ":iam::" + g.Issuer + ":root",
	}
	if !who.MatchesID(g.RetiringID) {
		r.Retiring = ""
	}
	check.policies.Retirement = r
	check.request.EncryptionContext = contextOf(slices.Concat(g.Subset, g.Equals))
	check.context.retired = g
	return check, nil
}

// authorizeAnyRetire authorizes a simulated RetireGrant. It is allowed if the caller may retire one of the key's
// grants or, if the request has grant tokens, one of those.
func (t *target) authorizeAnyRetire(f Facts) error {
	a := f.Auth
	closestID, closest := "", new(Grant) // which nobody may retire
	reason := policy.NoResource
	prefix := grantRow(t.ref, "")
	for _, row := range keysWith(t.view.rows, prefix, MaxGrantsPerKey) {
		ref := GrantRef{Key: t.ref, ID: string(row[len(prefix):])}
		g, ok := t.view.Grant(ref)
		if !ok || (len(a.Tokens) > 0 && !a.holdsToken(ref)) {
			continue
		}
		check, err := t.retireCheck(f, ref.ID, g)
		if check == nil {
			return err
		}
		d := policy.Evaluate(&check.request, &check.policies)
		if d.Allowed {
			return t.authorizeRetire(f, ref.ID, g)
		}
		if d.Reason < reason { // an explicit Deny is the most specific reason
			reason = d.Reason
			closestID, closest = ref.ID, g
		}
	}
	return t.authorizeRetire(f, closestID, closest)
}
