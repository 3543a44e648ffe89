package clients

import (
	"cmp"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// An analysis turns the requests between two resets into the histories of single objects. Each of
// those is part of any correct execution, so a violation in one is a violation of the whole history.
type analysis struct {
	*conditions
	*findings
	directory

	started   int64 // when the starting state had been read
	requests  []*request
	bypassed  map[string][]history.Mark // by key ID or alias name; "" for whole Regions
	positions map[string][]position     // by log, with increasing end and seq
	origins   map[string]*request       // by the hash of the ciphertext or signature that it returned
	// bareOrigins holds the same by the hash without the encryption context or the message.
	bareOrigins map[string]*request
	permissions map[string]*history.Permissions // by the recorded value of a policy
	policyFiles map[string]string               // the part of the recording that has each such value

	familyByID map[familyID]*family
	families   []*family
	members    []*member
	objects    []*object

	collections     map[collectionID]*collection
	collectionOrder []*collection
	grantKeys       map[string]*member  // by grant ID
	grantTokens     map[string]*request // the CreateGrant that returned each token
	retiredUnknown  map[string]int64    // by Region, from when a grant was retired by an unknown token
}

// position is a session token's position in a Region's log, and when a client first saw it.
type position struct {
	end int64
	seq uint64
}

// analyze returns the analysis of each part of h, and all requests.
func analyze(h *history.History, f *findings) ([]*analysis, []*request) {
	c := newConditions(h)
	requests := requestsOf(h, c)
	var parts []*analysis
	started := startedAt(h)
	for i, part := range splitAtResets(withStoredReads(h, requests, started), c.resets) {
		a := &analysis{
			started:        started,
			conditions:     c.after(i),
			findings:       f,
			bypassed:       map[string][]history.Mark{},
			positions:      map[string][]position{},
			origins:        map[string]*request{},
			bareOrigins:    map[string]*request{},
			permissions:    map[string]*history.Permissions{},
			policyFiles:    map[string]string{},
			familyByID:     map[familyID]*family{},
			collections:    map[collectionID]*collection{},
			grantKeys:      map[string]*member{},
			grantTokens:    map[string]*request{},
			retiredUnknown: map[string]int64{},
		}
		a.run(part)
		parts = append(parts, a)
	}
	return parts, requests
}

// after returns the conditions between reset number n, counted from 1, and the next one.
func (c *conditions) after(n int) *conditions {
	span := interval{always, never}
	if n > 0 {
		span.start = c.resets[n-1].start
	}
	if n < len(c.resets) {
		span.end = c.resets[n].end
	}
	within := func(marks []history.Mark) []history.Mark {
		outside := func(m history.Mark) bool { return !span.overlaps(intervalOf(m)) }
		return slices.DeleteFunc(slices.Clone(marks), outside)
	}
	part := *c
	part.restores = within(c.restores)
	part.takeovers = within(c.takeovers)
	part.bypasses = within(c.bypasses)
	return &part
}

// run splits requests into the histories of single objects, such as a key, an alias or a tag, and leaves
// them in a.objects for the checkers. A request adds a step to each object that it reads or writes.
func (a *analysis) run(requests []*request) {
	// Normalize the requests. An SDK's retries count as one request. A write whose key or account is ambiguous
	// gets a copy for each candidate, which may or may not have taken effect.
	requests = a.mergeRetries(withoutResent(requests))
	a.directory = newDirectory(requests) // the key IDs and alias names in use, which give the candidates
	a.requests = a.withPossibleCallers(a.withPossibleKeys(requests))
	a.index() // session tokens, ciphertexts, grant tokens and unrecorded writes

	// Find the keys, and how each can change without a request. A family is a key in all its Regions,
	// and a member is that key in one Region.
	for _, r := range a.requests {
		key := a.resolve(r) // nil if r does not identify one
		a.attach(r, key)
		a.findListedKeys(r)
	}
	for _, f := range a.families {
		a.assess(f)
	}
	for _, m := range a.members {
		a.addKeyObjects(m)
	}

	a.addSteps()
}

// addSteps adds each request as a step to the history of every object, such as a key, an alias or a tag, that
// it reads or writes.
//
// The order matters. The last passes look up the values that an object may have had at some time. The
// index for that is built on first use, and must have all of the object's writes by then.
func (a *analysis) addSteps() {
	for _, r := range a.requests {
		a.addKeySteps(r)
		a.addAliasSteps(r)
		a.addPropertySteps(r) // grants, policies and tags
	}
	for _, m := range a.members { // each key in each Region
		a.addReplications(m)
		if a.extended { // the checker "access" needs every policy
			a.policy(m)
		}
		m.addFirstPolicies()
	}
	for _, c := range a.collectionOrder { // a complete list shows that the items that it omits are absent
		a.completeCollection(c)
	}
	for _, r := range a.requests { // errors that do not say which alias or key caused them
		a.addIndirectSteps(r)
		a.addReEncryptError(r)
	}
	for _, m := range a.members {
		a.addExpirySteps(m)
		a.addDeletionDateSteps(m)
	}
	for _, f := range a.families { // the primary Region, the list of replicas, and rotation
		a.addSharedSteps(f)
	}
}

// withPossibleKeys removes the requests that may be about one of several keys. It replaces each such
// write with an uncertain copy for every one of those keys.
func (a *analysis) withPossibleKeys(requests []*request) []*request {
	var all []*request
	for _, r := range requests {
		ids := a.keyIDs(r.keyName())
		if len(ids) < 2 || r.showsKey() {
			all = append(all, r)
			continue
		}
		r.skip("the chosen key ID may name one of several keys")
		if !r.mayWrite() {
			continue
		}
		for _, id := range ids {
			other := r.uncertain()
			if r.Request.Key != "" {
				other.Request.Key = id
			} else {
				other.Request.Target = id
			}
			all = append(all, other)
		}
	}
	return all
}

// withPossibleCallers adds a copy of each write without a response for every other account that may
// have sent it. Only a response names the caller's account for certain.
func (a *analysis) withPossibleCallers(requests []*request) []*request {
	var all []*request
	for _, r := range requests {
		all = append(all, r)
		if !r.mayWrite() || r.ok() || r.Account != "" {
			continue
		}
		for _, account := range a.users[cmp.Or(r.Request.Alias, r.Request.Key)] {
			if account != r.account() {
				other := r.uncertain()
				other.Account = account
				all = append(all, other)
			}
		}
	}
	return all
}

func (a *analysis) index() {
	for _, mark := range a.bypasses {
		name := cmp.Or(mark.Alias, mark.Key)
		a.bypassed[name] = append(a.bypassed[name], mark)
	}
	for _, r := range a.requests {
		if log, seq, ok := history.ParseSessionToken(r.Session); ok {
			if seen := a.positions[log]; len(seen) == 0 || seq > seen[len(seen)-1].seq {
				a.positions[log] = append(seen, position{r.End, seq})
			}
		}
		if output := cmp.Or(r.Response.Blob, r.Response.Signature); output != "" && r.ok() {
			a.origins[output] = r
		}
		if r.Response.Bare != "" {
			a.bareOrigins[r.Response.Bare] = r
		}
		a.permissions[r.Request.Policy] = cmp.Or(a.permissions[r.Request.Policy], r.Request.Permissions)
		a.permissions[r.Response.Policy] = cmp.Or(a.permissions[r.Response.Policy], r.Response.Permissions)
		a.policyFiles[r.Request.Policy] = r.File
		a.policyFiles[r.Response.Policy] = r.File
		if r.Response.Token != "" {
			a.grantTokens[r.Response.Token] = r
		}
	}
}

// resolve returns the key that a request is about, or nil if the request and its response do not say.
func (a *analysis) resolve(r *request) *member {
	if r.showsKey() {
		return a.responseKey(r)
	}
	if created := a.grantTokens[r.Request.Token]; created != nil && created.Region == r.Region {
		return a.resolve(created)
	}
	account, local := r.scope()
	name := r.keyName()
	switch {
	case r.Operation == "ReEncrypt":
		r.skip("the error may concern either key of a ReEncrypt")
	case r.Operation == "Decrypt":
		return a.decryptingKey(r)
	case name == "" || r.op.names == noKey:
	case !local:
		r.skip("the request names another Region's resource, or is malformed")
	default:
		return a.member(account, r.Region, name)
	}
	return nil
}

// responseKey returns the key that a successful response names.
func (a *analysis) responseKey(r *request) *member {
	return a.member(cmp.Or(r.Response.Owner, r.account()), r.Region, r.Response.Key)
}

// decryptingKey returns the key that rejected a Decrypt. That is the key of a symmetric ciphertext,
// whichever key the request names.
func (a *analysis) decryptingKey(r *request) *member {
	if account, local := r.scope(); r.Request.Algorithm != "" && r.Request.Key != "" && local {
		return a.member(account, r.Region, r.Request.Key)
	}
	source := a.sourceKey(r)
	namesKey := r.Request.Key+r.Request.Alias != ""
	mayBeOther := namesKey && (r.Request.DryRun || !a.isSymmetric(r)) // a dry run can ignore it
	if source == nil || mayBeOther || r.Code == kmsapi.NotFoundException {
		r.skip("the key of the ciphertext is unknown")
		return nil
	}
	return source
}

// sourceKey returns the key, in the Region of r, that produced the ciphertext in r, or nil.
func (a *analysis) sourceKey(r *request) *member {
	if source, err := arn.ParseKey(r.Response.Source); err == nil {
		return a.member(source.Account, r.Region, source.ID)
	}
	origin := a.origins[r.Request.Blob]
	if origin == nil || origin.Response.Key == "" || origin.Request.Algorithm != "" || r.Request.Algorithm != "" {
		return nil
	}
	return a.member(cmp.Or(origin.Response.Owner, origin.account()), r.Region, origin.Response.Key)
}

// isSymmetric reports whether r is known to decrypt a symmetric ciphertext as such.
func (a *analysis) isSymmetric(r *request) bool {
	origin := a.origins[r.Request.Blob]
	return a.detailed && origin != nil && origin.Operation != "ReEncrypt" &&
		origin.Request.Algorithm+r.Request.Algorithm == ""
}

// attach notes that r is about key m, which may be nil.
func (a *analysis) attach(r *request, m *member) {
	if m == nil {
		return
	}
	r.key = m
	f := m.family
	f.requests = append(f.requests, r)
	if r.mayWrite() {
		f.writes[r.Operation] = append(f.writes[r.Operation], r)
	}
	if r.ok() {
		m.firstSeen = min(m.firstSeen, r.End)
	}
	if grant := r.Response.Grant; grant != "" {
		a.grantKeys[grant] = m
	}
	if material := r.currentMaterial(); material != "" && r.showsKey() {
		m.currentSince[material] = cmp.Or(m.currentSince[material], r.End)
	}
	if !f.multi || r.Outcome == history.Rejected {
		return
	}
	for _, region := range append([]string{r.Request.ToRegion, r.Response.Primary}, r.Response.Replicas...) {
		if region != "" {
			a.memberIn(f, region)
		}
	}
}

// findListedKeys creates the keys that r shows besides the one that it is about.
func (a *analysis) findListedKeys(r *request) {
	if r.Operation == "ReEncrypt" && r.ok() {
		a.sourceKey(r)
	}
	for _, id := range r.Response.Keys {
		a.member(r.account(), r.Region, id)
	}
	for _, name := range sortedKeys(r.Response.Aliases) {
		a.member(r.account(), r.Region, r.Response.Aliases[name])
	}
}

// known returns the key that [analysis.member] would, or nil if the first pass did not create it.
func (a *analysis) known(account, region, name string) *member {
	id := a.canonical(name)
	for _, key := range []familyID{{account, id, region}, {account, id, ""}, {"", id, region}, {"", id, ""}} {
		if f := a.familyByID[key]; f != nil {
			return f.members[region]
		}
	}
	return nil
}
