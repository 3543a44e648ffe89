package keyengine

import (
	"iter"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// keyGrants implements policy.Grants for one key and one request.
type keyGrants struct {
	t     *target
	a     *AuthRequest
	now   int64
	child *Grant // grant that a CreateGrant request would create, or nil
}

// To yields the grants issued to a grantee. It implements policy.Grants.
func (g *keyGrants) To(grantee string) iter.Seq2[string, policy.Grant] {
	return g.visible(g.t.view.GrantsTo(g.t.ref, grantee))
}

// Candidates yields the grants that may match a request. It implements policy.Grants.
func (g *keyGrants) Candidates(grantee, op string, context map[string]string) iter.Seq2[string, policy.Grant] {
	query := GrantQuery{Operation: op, Context: context, Source: g.source(), Child: g.child}
	return g.visible(g.t.view.candidateGrants(g.t.ref, grantee, query))
}

// source returns aws:SourceArn if the caller is an AWS service, and "" otherwise.
func (g *keyGrants) source() string {
	source, _ := g.a.source()
	return source
}

// visible filters out the grants that are too new to take effect. In Explain mode it yields them as
// non-matching grants, so that the explanation can mention them.
func (g *keyGrants) visible(grants iter.Seq2[string, *Grant]) iter.Seq2[string, policy.Grant] {
	return func(yield func(string, policy.Grant) bool) {
		for id, grant := range grants {
			if g.a.grantInvisible(GrantRef{g.t.ref, id}, grant, g.now) {
				if g.a.Explain && !yield(id, invisibleGrant{grant}) {
					return
				}
				continue
			}
			if !yield(id, boundGrant{grant, g}) {
				return
			}
		}
	}
}

// boundGrant pairs a grant with the request being authorized. In addition to Grant's own checks, it
// checks the grantee, the source ARN and, for CreateGrant, that the new grant is no broader than
// this one.
type boundGrant struct {
	*Grant
	request *keyGrants
}

// Allows reports whether the grant permits a request. It implements policy.Grant.
func (g boundGrant) Allows(op string, context map[string]string) bool {
	if !g.Grant.Allows(op, context) || !g.request.a.Caller.MatchesID(g.GranteeID) || !g.sourceMatches() {
		return false
	}
	return g.request.child == nil || g.CanDelegate(g.request.child)
}

// sourceMatches reports whether the caller satisfies the grant's SourceArn constraint, which
// applies only to AWS services.
func (g boundGrant) sourceMatches() bool {
	if g.SourceARN == "" {
		return true
	}
	source, service := g.request.a.source()
	return !service || source == g.SourceARN
}

// WhyNot explains why the grant does not permit a request. It implements policy.Grant.
func (g boundGrant) WhyNot(op string, context map[string]string) string {
	switch why := g.Grant.WhyNot(op, context); {
	case why != "":
		return why
	case !g.request.a.Caller.MatchesID(g.GranteeID):
		return g.Grantee + " was " + g.GranteeID + " when the grant was created, but has since been re-created"
	case !g.sourceMatches():
		return "the service's aws:SourceArn is not " + g.SourceARN
	case g.request.child != nil && !g.CanDelegate(g.request.child):
		return "the new grant has more operations or looser constraints than this grant"
	}
	return ""
}

// invisibleGrant is a grant that has not taken effect yet. It allows nothing.
type invisibleGrant struct{ *Grant }

// Allows reports whether the grant permits a request. It implements policy.Grant.
func (invisibleGrant) Allows(string, map[string]string) bool { return false }

// WhyNot explains why the grant does not permit a request. It implements policy.Grant.
func (g invisibleGrant) WhyNot(op string, context map[string]string) string {
	if why := g.Grant.WhyNot(op, context); why != "" {
		return why
	}
	return "the grant is too new to take effect without its grant token"
}

// candidateGrants yields a superset of the grants on key to grantee that match the query, using the
// grant index if one is cached.
func (v *View) candidateGrants(key Ref, grantee string, query GrantQuery) iter.Seq2[string, *Grant] {
	if _, grantable := grantOperation(query.Operation); !grantable {
		return func(func(string, *Grant) bool) {}
	}
	if v.cache == nil {
		return v.GrantsTo(key, grantee)
	}
	return func(yield func(string, *Grant) bool) {
		for id := range v.candidates(key, grantee, query) {
			g, ok := v.Grant(GrantRef{key, id})
			if !ok { // indexed, but not in this View
				continue
			}
			if !yield(id, g) {
				return
			}
		}
		if v.newest { // v shows the latest state, which the index covers completely
			return
		}
		// v is an older snapshot, and may still have grants that the index has dropped. Fall back to a
		// full scan, which repeats the grants above.
		for id, g := range v.GrantsTo(key, grantee) {
			if !yield(id, g) {
				return
			}
		}
	}
}

// candidates yields the sorted IDs of grants that may match, merging the cached index with
// uncommitted grants in the overlay.
func (v *View) candidates(key Ref, grantee string, query GrantQuery) iter.Seq[string] {
	prefix := granteeRow(key, grantee, "")
	var drafted []string
	for row := range v.overlayKeys(prefix) {
		drafted = append(drafted, string(row[len(prefix):]))
	}
	cached := v.cache.Candidates(key, grantee, query)
	if len(drafted) == 0 {
		return cached
	}
	ids := slices.AppendSeq(drafted, cached)
	slices.Sort(ids)
	return slices.Values(slices.Compact(ids))
}
