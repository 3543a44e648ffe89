package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// lockoutMessage is AWS's error text for a key policy that fails the lockout safety check.
const lockoutMessage = "The new key policy will not allow you to update the key policy in the future."

// checkNewPolicy rejects a key policy that has forbidden condition keys or names nonexistent
// principals. Unless bypass is set, it also runs the lockout safety check: the policy must let the
// caller call PutKeyPolicy. The target t is nil for a key that is being created.
func (v *View) checkNewPolicy(f Facts, ref Ref, t *target, doc *policy.Document, bypass *bool) error {
	if f.Auth == nil { // internal requests are not checked
		return nil
	}
	if err := doc.CheckConditions(); err != nil && !f.Seeding { // seed files may use any condition key
		return asAPIError(err)
	}
	if f.Identify != nil {
		for _, name := range doc.ARNs() {
			if _, ok := f.Identify(name); !ok {
				return policy.InvalidPrincipals()
			}
		}
	}
	if val(bypass) {
		return nil
	}
	return v.checkLockout(f, ref, t, doc)
}

// checkLockout rejects the key policy doc unless it would let the caller call PutKeyPolicy.
func (v *View) checkLockout(f Facts, ref Ref, t *target, doc *policy.Document) error {
	a := f.Auth
	q := policy.Request{
		Principal: a.Caller, Action: "kms:PutKeyPolicy", Region: v.place.Region, Now: f.Now,
		Resource: policy.Resource{ARN: v.place.keyARN(v.place.Region, ref), Account: ref.Account},
		Context:  &conditionContext{f: f, op: "PutKeyPolicy", view: v, target: t, account: ref.Account},
	}
	if t != nil {
		key, err := t.parsed()
		if err != nil {
			return err
		}
		q.Resource.Tags = key.tags
	}
	p := *a.Policies
	p.Resource = doc
	d := a.evaluate(&q, &p)
	if d.Allowed {
		return nil
	}
	if err := a.enforce(kmsapi.CheckLockout, &q, d, ""); err != nil { // nil in audit-only mode
		denial := asAPIError(err).Denial
		return &kmsapi.Error{Code: kmsapi.MalformedPolicyDocumentException, Message: lockoutMessage, Denial: denial}
	}
	return nil
}
