package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// policyName is the only key policy name that clients can write. A key shared through AWS RAM also
// has a second policy, named "AWS_RAM".
const policyName = "default"

// PutKeyPolicy is the command that replaces a key's policy. It is allowed in every key state.
type PutKeyPolicy struct{ Request *kmsapi.PutKeyPolicyRequest }

func (c PutKeyPolicy) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "PutKeyPolicy", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	switch name := c.Request.PolicyName; {
	case name == nil, *name == policyName:
	case *name == policy.SharedName:
		return nil, validationError("The AWS_RAM policy can only be managed by the RAM service.")
	default:
		return nil, validationError("The only valid policy name is %s.", policyName)
	}
	text := val(c.Request.Policy)
	doc, err := policy.Parse(text)
	if err != nil {
		return nil, err
	}
	if err := d.checkNewPolicy(d.facts, t.ref, t, doc, c.Request.BypassPolicyLockoutSafetyCheck); err != nil {
		return nil, err
	}
	if ids := d.principalIDs(doc); text != t.key().Policy || !slices.Equal(ids, t.key().PolicyIDs) {
		d.emit(PolicyPut{Account: t.ref.Account, KeyID: t.ref.KeyID, Policy: text, PolicyIDs: ids})
	}
	return nil, nil
}

// initialPolicy parses the policy that was given for a new key. If there is none, it returns the text of the
// default key policy, which needs no checks, and a nil document.
func (v *View) initialPolicy(account, given string) (text string, doc *policy.Document, err error) {
	if given == "" {
		return policy.Default(v.place.Partition, account), nil, nil
	}
	doc, err = policy.Parse(given)
	return given, doc, err
}

// GetKeyPolicy returns a key's default or AWS_RAM policy. Deleted principals appear as their unique
// IDs.
func (v *View) GetKeyPolicy(f Facts, in *kmsapi.GetKeyPolicyRequest) (*kmsapi.GetKeyPolicyResponse, error) {
	t, err := v.resolveAndCheck(f, "GetKeyPolicy", in.KeyId)
	if err != nil {
		return nil, err
	}
	if in.PolicyName == nil || *in.PolicyName == policyName {
		key := t.key()
		text := policy.Layout(key.Policy, f.deletedPrincipals(key.PolicyIDs))
		return &kmsapi.GetKeyPolicyResponse{Policy: new(text), PolicyName: new(policyName)}, nil
	}
	if text, shared := t.sharedPolicy(f.Auth); shared != nil && *in.PolicyName == policy.SharedName {
		return &kmsapi.GetKeyPolicyResponse{Policy: new(text), PolicyName: new(policy.SharedName)}, nil
	}
	return nil, apiError(kmsapi.NotFoundException, "No such policy exists")
}

// ListKeyPolicies returns a key's policy names: "default", plus "AWS_RAM" if the key is shared.
func (v *View) ListKeyPolicies(f Facts, in *kmsapi.ListKeyPoliciesRequest) (*kmsapi.ListKeyPoliciesResponse, error) {
	t, err := v.resolveAndCheck(f, "ListKeyPolicies", in.KeyId)
	if err != nil {
		return nil, err
	}
	names := []string{policyName}
	if _, shared := t.sharedPolicy(f.Auth); shared != nil {
		names = []string{policy.SharedName, policyName}
	}
	names, truncated, next, err := pageOf(names, func(s string) string { return s },
		"ListKeyPolicies", t.ref.String(), in.Limit, in.Marker, 100)
	if err != nil {
		return nil, err
	}
	return &kmsapi.ListKeyPoliciesResponse{PolicyNames: names, Truncated: truncated, NextMarker: next}, nil
}

func (e PolicyPut) evolve(s state) {
	s.changeKey(Ref{e.Account, e.KeyID}, func(k *Key) { k.Policy, k.PolicyIDs = e.Policy, e.PolicyIDs })
}
