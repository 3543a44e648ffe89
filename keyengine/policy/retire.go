package policy

// Retirement holds the fields of a grant that are needed to authorize RetireGrant.
//
// A grant can be retired by its retiring principal, by the issuing account, and by its grantee if it
// includes RetireGrant. If one of these is an account, its principals need an IAM policy that allows
// kms:RetireGrant. So does a caller whose account neither owns the key nor issued the grant. The key
// policy has no effect.
type Retirement struct {
	Grant     string // grant ID
	Grantee   string // ARN of the grantee principal
	Retiring  string // ARN of the retiring principal, or empty
	Issuer    string // root ARN of the account that created the grant
	ByGrantee bool   // the grant's operations include RetireGrant
}

// ignoresKeyPolicy reports whether a key policy can neither allow nor deny the request.
func (e *evaluation) ignoresKeyPolicy() bool { return e.policies.Retirement != nil }

func (v *verdict) retire(r *Retirement) Decision {
	names := []string{r.Retiring, r.Issuer}
	if r.ByGrantee {
		names = append(names, r.Grantee)
	}
	own := v.matchGrantPrincipal(r.Issuer) != matchNone
	d := Decision{Reason: NoResource}
	for _, name := range names {
		m := v.matchGrantPrincipal(name)
		if m == matchNone {
			continue
		}
		d = v.withGrant(d, r.Grant, v.grantReason(m, own))
		if d.Allowed {
			break
		}
	}
	return d
}

// matchGrantPrincipal returns how a principal named in a grant matches the caller. Services match
// by exact name.
func (v *verdict) matchGrantPrincipal(name string) principalMatch {
	p := v.e.Principal
	if name == "" {
		return matchNone
	}
	if p.Kind == Service {
		if name == p.Service {
			return matchDirect
		}
		return matchNone
	}
	w := compilePrincipal(PrincipalRef{Type: "AWS", Name: name})
	return w.match(p)
}
