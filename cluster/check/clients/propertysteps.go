package clients

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file derives the steps of a key's policy, tags and grants.

// present is the value of a register that only tracks whether something exists, such as a grant. Its
// opposite is unset.
const present = ""

// addPropertySteps records what r reads from or writes to a key's grants, policy and tags. Each grant,
// policy and tag is modeled as a register with a history of its own.
func (a *analysis) addPropertySteps(r *request) {
	if r.op.touches(grants) {
		a.addGrantSteps(r)
		return
	}
	m := r.key
	readsOrWrites := r.ok() || r.mayWrite()
	if m == nil || !a.detailed || !readsOrWrites { // only a detailed history records policies and tags
		return
	}
	s := stepOf(r)
	switch {
	case r.op.changes(keyPolicy):
		a.policy(m).add(s.writing(policyValue(r.Request.Policy)))
	case r.op.shows(keyPolicy):
		hasDefaultName := r.Request.PolicyName == ""
		isKnown := policyValue(r.Response.Policy) != anyValue
		if hasDefaultName && isKnown {
			a.policy(m).add(s.reading(a.isPolicyOf(r)))
		}
	case r.op.shows(tags):
		names := sortedKeys(r.Response.Tags)
		for _, name := range names {
			a.tag(m, name).add(s.reading(is(r.Response.Tags[name])))
		}
		a.addList(a.tagsOf(m), r, names) // a complete list also shows that all other tags are absent
	case r.op.shows(rotationList):
		a.addList(a.ownCollection("rotations", m), r, r.Response.Rotations)
	default:
		a.addTagChange(r)
	}
}

func (a *analysis) addTagChange(r *request) {
	change, m := r.Request.Tags, r.key
	if change == nil {
		return
	}
	for _, name := range sortedKeys(change.Set) {
		switch r.Operation {
		case "TagResource":
			a.tag(m, name).add(stepOf(r).writing(change.Set[name]))
		case "CreateKey": // the key's creation writes the tag
			a.tag(m, name)
		case "ReplicateKey":
			if replica := m.family.members[r.Request.ToRegion]; replica != nil {
				a.tag(replica, name)
			}
		}
	}
	if r.Operation != "UntagResource" {
		return
	}
	for _, name := range change.Remove {
		a.tag(m, name).add(stepOf(r).writing(unset))
	}
}

func policyValue(recorded string) string {
	if recorded == "" || recorded == history.UnknownPolicy {
		return anyValue
	}
	return recorded
}

// isPolicyOf returns what the response of r shows about a policy. Each part of a recording hashes policies under its
// own key, so that of another part may be the same unless its permissions differ.
func (a *analysis) isPolicyOf(r *request) *predicate {
	isHash := func(policy string) bool { return !strings.HasPrefix(policy, history.DefaultPolicy("")) }
	p := is(r.Response.Policy)
	if r.File != "" && isHash(p.value) {
		p.mayEqual = func(other string) bool {
			file, ok := a.policyFiles[other]
			ofOtherPart := ok && isHash(other) && file != r.File
			return ofOtherPart && reflect.DeepEqual(a.permissions[other], r.Response.Permissions)
		}
	}
	return p
}

func (a *analysis) policy(m *member) *object {
	if m.policy == nil {
		m.policy = a.newObject(object{
			name:     "the policy of " + m.String(),
			property: "the policy",
			initial:  m.initialValue(),
			gaps:     m.gaps,
		})
	}
	return m.policy
}

// addFirstPolicies adds the policy that each creation of the key gives it.
func (m *member) addFirstPolicies() {
	if m.policy == nil {
		return
	}
	for _, creation := range m.creations {
		first := cmp.Or(creation.req.Request.Policy, history.DefaultPolicy(m.family.owner))
		m.policy.add(creation.ofRegister(policyValue(first)))
	}
}

func (a *analysis) ownCollection(kind string, m *member) *collection {
	c := a.collection(collectionID{kind: kind, region: m.region, account: m.family.owner, key: m.family.id})
	c.owner = m
	return c
}

func (a *analysis) tagsOf(m *member) *collection   { return a.ownCollection("tags", m) }
func (a *analysis) grantsOf(m *member) *collection { return a.ownCollection("grants", m) }

func (a *analysis) tag(m *member, name string) *object {
	all := a.tagsOf(m)
	if all.items[name] == nil {
		all.include(name, a.newObject(object{
			name:     "tag " + name + " of " + m.String(),
			property: "the value",
			initial:  m.initialValue(),
			gaps:     m.gaps,
		}))
	}
	return all.items[name]
}

// grant returns the model of a grant on key m, a register that is either present or unset. It creates the
// register on first use.
func (a *analysis) grant(m *member, id string) *object {
	all := a.grantsOf(m)
	if o := all.items[id]; o != nil {
		return o
	}
	o := a.newObject(object{
		name:    "grant " + id + " of " + m.String(),
		initial: m.initialValue(),
		gaps:    m.gaps, // the intervals in which unrecorded writes may have changed it
		// vanishes returns the time from which the grant may be gone without a request that names it: once its
		// key may be deleted, or a grant in its Region is retired by a token that the history does not know.
		vanishes: func(string) int64 {
			if retired, ok := a.retiredUnknown[m.region]; ok {
				return min(retired, m.deletable)
			}
			return m.deletable
		},
		excuseForLoss: func(t int64) string {
			if t < m.deletable {
				return "a grant token that is not from this recording may have retired the grant"
			}
			return ""
		},
	})
	all.include(id, o)
	// A CreateGrant without a response may have created this grant, unless another one returned its ID.
	// With a grant name it may have done so even then, because repeating it yields the same ID.
	idWasReturned := a.grantKeys[id] != nil
	for _, r := range m.uncertainGrants {
		mayBeNamed := r.Request.GrantName != "" || !a.detailed // only a detailed history records names
		if !idWasReturned || mayBeNamed {
			o.add(stepOf(r).writing(present))
		}
	}
	return o
}

// addGrantSteps records what a grant operation shows about grants and does to them. Each grant is modeled
// as a register that is either present or unset.
func (a *analysis) addGrantSteps(r *request) {
	m, s := r.key, stepOf(r)
	id := r.Request.Grant
	if created := a.grantTokens[r.Request.Token]; created != nil { // r names the grant by a token
		id = created.Response.Grant
	}
	removes := r.Operation == "RevokeGrant" || r.Operation == "RetireGrant"
	switch {
	case r.Operation == "ListRetirableGrants" && r.ok():
		a.addRetirableList(r)
	case removes && r.mayWrite() && (m == nil || id == ""):
		// The grant cannot be identified, so from now on any grant of the Region may be gone.
		r.skip("the grant token is not from this recording")
		if first, ok := a.retiredUnknown[r.Region]; !ok || r.Start < first {
			a.retiredUnknown[r.Region] = r.Start
		}
	case m == nil: // the key is unknown
	case removes && r.mayWrite():
		a.grant(m, id).add(s.reading(is(present)).writing(unset))
	case removes && r.Code == kmsapi.NotFoundException: // the grant is absent, perhaps with its key
		// The error proves that only if the server understood the request's names as the checker does.
		// RetireGrant needs a grant token or the key's ARN, and does not accept a bare key ID.
		sentARN := r.Request.SentID != ""
		isBareID := r.Operation == "RetireGrant" && r.Request.Token == "" && !sentARN
		serverFoundSameKey := a.namesAreExact(m) && !a.mayRejectName(r)
		if serverFoundSameKey && !isBareID {
			a.grant(m, id).add(s.reading(is(unset)))
		}
	case !r.ok():
		// Other errors show nothing. A CreateGrant without a response has no grant ID, so a.grant adds it as a
		// possible write to each grant that it may have created.
	case r.Operation == "CreateGrant" && r.Response.Grant != "":
		o := a.grant(m, r.Response.Grant)
		o.add(s.writing(present))
		// Lists that are filtered by either principal must show the grant too.
		a.grantsTo(m, r.Request.Grantee).include(r.Response.Grant, o)
		a.retirableBy(r.Region, r.Request.Retiring).include(r.Response.Grant, o)
	case r.Operation == "ListGrants":
		a.addGrantList(r)
	}
}

func (a *analysis) addGrantList(r *request) {
	m, s := r.key, stepOf(r)
	for _, id := range r.Response.Grants {
		a.grant(m, id).add(s.reading(is(present)))
	}
	switch {
	case r.Request.Grant == "" && a.listsAllGrantsOf(r.Request.Grantee):
		a.addList(a.grantsTo(m, r.Request.Grantee), r, r.Response.Grants)
	case r.Request.Filtered || a.anyClient: // earlier releases did not record the filter
	case r.Request.Grant == "":
		a.addList(a.grantsOf(m), r, r.Response.Grants)
	case !r.laterPage && !slices.Contains(r.Response.Grants, r.Request.Grant):
		a.grant(m, r.Request.Grant).add(s.reading(is(unset)))
	}
}

func (a *analysis) addRetirableList(r *request) {
	for _, id := range r.Response.Grants {
		if m := a.grantKeys[id]; m != nil && m.region == r.Region {
			a.grant(m, id).add(stepOf(r).reading(is(present)))
		}
	}
	if a.listsAllGrantsOf(r.Request.Retiring) {
		a.addList(a.retirableBy(r.Region, r.Request.Retiring), r, r.Response.Grants)
	}
}

// grantsTo returns the grants of a key that the history has created for a grantee.
func (a *analysis) grantsTo(m *member, grantee string) *collection {
	id := a.grantsOf(m).collectionID
	id.kind = "grants by grantee"
	id.principal = grantee
	return a.collection(id)
}

// retirableBy returns the grants of a Region that the history has created with a retiring principal.
func (a *analysis) retirableBy(region, principal string) *collection {
	return a.collection(collectionID{kind: "retirable grants", region: region, principal: principal})
}

// listsAllGrantsOf reports whether a list that is filtered by a principal must show every grant that
// named it. Once a user or role has been deleted, its grants no longer match its ARN.
func (a *analysis) listsAllGrantsOf(principal string) bool {
	return principal != "" && (a.fixedPrincipals || strings.HasSuffix(principal, ":root"))
}
