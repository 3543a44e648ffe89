package keyengine

import (
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// lockoutMessage is AWS's error text for a key policy that fails the lockout safety check.
const lockoutMessage = "The new key policy will not allow you to update the key policy in the future."

// checkNewPolicy rejects a key policy that has forbidden condition keys or names nonexistent
// principals. Unless bypass is set, it also runs the lockout safety check: the policy must let the
// caller call PutKeyPolicy. The target t is nil for a key that is being created.
func (v *View) checkNewPolicy(f Facts, ref Ref, t *target, text string, bypass *bool) error {
	a := f.Asker
	if a == nil {
		return nil
	}
	doc, err := policy.Parse(text)
	if err != nil {
		return err
	}
	if err := checkConditionKeys(doc); err != nil && !f.Seeding {
		return err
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
	q := policy.Request{
		Principal: a.Who, Action: "kms:PutKeyPolicy", Region: v.place.Region, Now: f.Now,
		Resource: policy.Resource{ARN: v.place.keyARN(v.place.Region, ref), Account: ref.Account},
		Context:  &conditionContext{f: f, op: "PutKeyPolicy", view: v, target: t},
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
	if d.Allowed || a.enforce(&q, d, "") == nil {
		return nil
	}
	return apiError(kmsapi.MalformedPolicyDocumentException, lockoutMessage)
}

// checkConditionKeys rejects conditions on the key's own tags or aliases, which AWS permits only in
// IAM policies. It is not part of policy.Parse, because stored policies may have such conditions.
func checkConditionKeys(doc *policy.Document) error {
	for i := range doc.Statements {
		for _, c := range doc.Statements[i].Conditions {
			switch name, _, _ := strings.Cut(strings.ToLower(c.Key), "/"); name {
			case "aws:resourcetag", "kms:resourcetag", "kms:resourcealiases":
				return apiError(kmsapi.MalformedPolicyDocumentException,
					"These condition keys are not permitted in a key policy: aws:ResourceTag, kms:ResourceTag, kms:ResourceAliases")
			}
		}
	}
	return nil
}
