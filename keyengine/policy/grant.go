package policy

import "strings"

// grant decides a request by the key's grants alone.
func (v *verdict) grant() Decision {
	d := Decision{Reason: NoResource}
	op, ok := strings.CutPrefix(v.e.Action, "kms:")
	if !ok || v.e.policies.Grants == nil {
		return d
	}
	for _, g := range v.e.Principal.grantees() {
		issuerMatters := v.grantReason(g.match, true) != v.grantReason(g.match, false)
		id, own := v.e.findGrant(g.name, op, issuerMatters)
		if id == "" {
			continue
		}
		d = v.withGrant(d, id, v.grantReason(g.match, own))
		if d.Allowed {
			break
		}
	}
	return d
}

// grantReason returns ByGrant if a grant that names the caller with strength m allows the request,
// and otherwise the reason for the denial. own reports whether the caller's account issued the
// grant.
//
// A request across accounts needs the consent of both. A grant that the caller's account issued
// gives both at once. Any other grant speaks only for the key's account, so the caller's own
// policies must allow the request too. The order of the cases is that of AWS's error messages.
func (v *verdict) grantReason(m principalMatch, own bool) Reason {
	needsIdentity := m == matchDelegated || (!own && v.e.fromOtherAccount())
	switch {
	case m == matchLimited && v.limitedBy != 0:
		return v.limitedBy
	case !needsIdentity || v.e.Principal.Kind == Root:
		return ByGrant
	case !v.identity.allows():
		return NoIdentity
	case v.limitedBy != 0:
		return v.limitedBy
	}
	return ByGrant
}

// withGrant returns the decision after another grant has been considered. Among denials, one by the
// permissions boundary or a session policy takes precedence.
func (v *verdict) withGrant(d Decision, id string, reason Reason) Decision {
	where := Location{Layer: LayerGrant, Grant: id}
	switch {
	case reason == ByGrant:
		return Decision{Allowed: true, Reason: ByGrant, By: where}
	case d.Reason == v.limitedBy:
		return d
	}
	return Decision{Reason: reason, DelegatedBy: where}
}

// findGrant returns the ID of a grant that allows the operation, or "", and whether the caller's
// account issued it. If preferOwn is set, it returns such a grant if there is one. It is not a
// method of verdict, because the range-over-func loop would make the verdict escape to the heap.
func (e *evaluation) findGrant(grantee, op string, preferOwn bool) (found string, own bool) {
	for id, g := range e.policies.Grants.Candidates(grantee, op, e.EncryptionContext) {
		if !g.Allows(op, e.EncryptionContext) {
			continue
		}
		found = id
		own = g.IssuedBy(e.Principal.Account)
		if own || !preferOwn {
			break
		}
	}
	return found, own
}

// grantee is a grantee principal name that matches the caller.
type grantee struct {
	name  string
	match principalMatch
}

// grantees returns the grantee names that match the caller. A grant to an account works like a key
// policy that names the account: it allows the root user, and other principals also need an IAM
// policy.
func (p *Principal) grantees() []grantee {
	root := "arn:" + partitionOf(p.ARN) + ":iam::" + p.Account + ":root"
	switch p.Kind {
	case Root:
		return []grantee{{root, matchDirect}}
	case User:
		return []grantee{{p.ARN, matchDirect}, {root, matchDelegated}}
	case RoleSession:
		return []grantee{{p.ARN, matchDirect}, {p.Role, matchLimited}, {root, matchDelegated}}
	case FederatedUser:
		return []grantee{{p.ARN, matchDirect}, {p.User, matchLimited}, {root, matchDelegated}}
	case Service:
		return []grantee{{p.Service, matchDirect}}
	}
	return nil
}
