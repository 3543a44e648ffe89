package identity

import (
	"cmp"
	"maps"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// denial records the failed check r of an STS request, whose Context is values.
func denial(r *policy.Request, values policy.Values, d policy.Decision) *kmsapi.Denial {
	const maxKeyBytes = 512 // each key of a web identity repeats the token's issuer, which can be very long
	values = maps.Clone(values)
	maps.DeleteFunc(values, func(key string, v []string) bool { return len(v) == 0 || len(key) > maxKeyBytes })
	return &kmsapi.Denial{
		Check:    kmsapi.CheckSession,
		Action:   r.Action,
		Resource: r.Resource.ARN,
		AtMillis: r.Now,
		Reason:   d.Reason.String(),
		Context:  values,
	}
}

// DeniedRequest rebuilds the inputs of the check that denied an STS request by who, whose policies are own. It
// fails if the role no longer exists.
func (d *Directory) DeniedRequest(
	partition, region string, who policy.Principal, own policy.Policies, denial *kmsapi.Denial,
) (*policy.Request, *policy.Policies, error) {
	q := &policy.Request{
		Principal: &who,
		Action:    denial.Action,
		Resource:  policy.Resource{ARN: denial.Resource, Account: who.Account},
		Region:    region,
		Now:       denial.AtMillis,
		Context:   policy.Values(denial.Context),
	}
	if _, _, isRole := parseRole(denial.Resource); !isRole { // a federated user has no trust policy
		own.IdentityOnly = true
		return q, &own, nil
	}
	account, role, ok := d.roleByARN(partition, denial.Resource)
	if !ok {
		return nil, nil, kmsapi.Errorf(ValidationError, "the identity file no longer has %s", excerpt(denial.Resource))
	}
	if provider := cmp.Or(denial.Context["aws:federatedprovider"]...); provider != "" {
		// A web identity has no ARN, so explanations name its provider.
		q.Principal = &policy.Principal{
			Kind:     policy.WebIdentity,
			ARN:      provider,
			Account:  account.id,
			Provider: provider,
		}
	}
	q.Resource.Account, q.Resource.Tags = account.id, role.tags
	own.Resource = role.trust.Document
	return q, &own, nil
}
