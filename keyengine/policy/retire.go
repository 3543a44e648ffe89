package policy

// Retirement holds the fields of a grant that are needed to authorize RetireGrant.
type Retirement struct {
	Grant     string // grant ID
	Grantee   string // ARN of the grantee principal
	Retiring  string // ARN of the retiring principal, or empty
	Issuer    string // root ARN of the account that created the grant
	ByGrantee bool   // the grant's operations include RetireGrant
}

// EvaluateRetire authorizes a RetireGrant request. A grant can be retired by its retiring
// principal, by the issuing account, and by its grantee if it includes RetireGrant. If one of these
// is an account, its principals need an IAM policy that allows kms:RetireGrant. The key policy can
// deny the request but cannot allow it.
func EvaluateRetire(r *Request, p *Policies, g *Retirement) Decision {
	e := newEvaluation(r, p)
	v, d := e.evaluateLayers()
	if d.Reason != 0 {
		return d
	}
	names := []string{g.Retiring, g.Issuer}
	if g.ByGrantee {
		names = append(names, g.Grantee)
	}
	capped, account := false, false
	for _, name := range names {
		if name == "" {
			continue
		}
		h := v.matchGrantPrincipal(name)
		account = account || h == matchDelegated
		switch {
		case h == matchNone || h == matchDelegated && !v.identity.allows():
			continue
		case h != matchDirect && v.capped != 0:
			capped = true
			continue
		}
		return Decision{Allowed: true, Reason: ByGrant, By: Where{Layer: LayerGrant, Grant: g.Grant}}
	}
	switch {
	case capped:
		return Decision{Reason: v.capped}
	case account:
		return Decision{Reason: NoIdentity}
	}
	return Decision{Reason: NoResource}
}

// matchGrantPrincipal returns how a principal named in a grant matches the caller. Services match
// by exact name.
func (v *verdict) matchGrantPrincipal(name string) principalMatch {
	p := v.e.Principal
	if p.Kind == Service {
		if name == p.Service {
			return matchDirect
		}
		return matchNone
	}
	w := compilePrincipal(PrincipalRef{Type: "AWS", Name: name})
	return w.match(p)
}
