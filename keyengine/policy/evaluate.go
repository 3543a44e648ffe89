package policy

import (
	"slices"
	"strings"
)

// Evaluate authorizes a request using AWS's policy evaluation logic. An explicit Deny always wins.
// Otherwise the key policy, a grant, or an IAM policy that the key policy delegates to must allow
// the request, within the limits of service control policies, the permissions boundary and session
// policies.
func Evaluate(r *Request, p *Policies) Decision {
	return newEvaluation(r, p).decide()
}

// evaluation holds the state for authorizing one request.
type evaluation struct {
	*Request
	policies         *Policies
	lowerAction      [maxActionLen]byte // lowercase action, if it fits; avoids an allocation
	arn              *[arnParts]string  // parts of the resource ARN; nil until first use
	isARN            bool
	inResourcePolicy bool   // a resource-based policy is being evaluated
	steps            int    // work done so far, limited by maxSteps
	guess            *guess // nil unless some condition keys are unknown
}

// maxActionLen is at least the length of every KMS action name.
const maxActionLen = 48

func newEvaluation(r *Request, p *Policies) *evaluation {
	e := &evaluation{Request: r, policies: p}
	if len(r.Action) <= maxActionLen {
		for i := range len(r.Action) {
			e.lowerAction[i] = lowerASCII(r.Action[i])
		}
	}
	return e
}

func lowerASCII(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		c += 'a' - 'A'
	}
	return c
}

// resourceARN returns the parts of the resource's ARN, or false if it has none. The ARN is split
// lazily because most key policies do not need it.
func (e *evaluation) resourceARN() (*[arnParts]string, bool) {
	if e.arn == nil {
		e.arn = new([arnParts]string)
		*e.arn, e.isARN = cutARN(e.Resource.ARN)
	}
	return e.arn, e.isARN
}

// layerResult holds the matching Allow and Deny statements of one policy type.
type layerResult struct {
	allow Location // zero if no Allow matches
	deny  Location // zero if no Deny matches
}

func (r *layerResult) allows() bool { return r.allow.Statement > 0 }
func (r *layerResult) denies() bool { return r.deny.Statement > 0 }

// resourceResult is the result of evaluating a resource-based policy.
type resourceResult struct {
	layerResult
	match      principalMatch // strongest principal match among the Allow statements
	delegation Location       // statement that delegates to the account's IAM policies
}

func (e *evaluation) decide() Decision {
	v, d := e.evaluateLayers()
	if d.Reason != 0 {
		return d
	}
	return v.decide()
}

// evaluateLayers evaluates every type of policy (layer), since any of them can contain a Deny: service control
// policies (SCPs), the resource policy, identity policies, the permissions boundary and session policies. If
// the returned Decision has a nonzero Reason, the request is denied regardless of any Allow. Otherwise the
// verdict holds the matching Allow statements, for the caller to combine.
func (e *evaluation) evaluateLayers() (verdict, Decision) {
	scps, levelWithoutAllow := e.serviceControl()
	if scps.denies() {
		return verdict{}, denied(scps.deny)
	}
	v := verdict{e: e, resource: e.resource(), identity: e.attached(LayerIdentity, e.policies.Identity)}
	var boundary layerResult
	if e.policies.Boundary != nil {
		e.evaluatePolicy(LayerBoundary, *e.policies.Boundary, &boundary)
	}
	session := e.attached(LayerSession, e.policies.Session)
	if e.steps > maxSteps { // the work budget ran out, so a Deny may have been missed
		return verdict{}, Decision{Reason: TooManySteps}
	}
	for _, layer := range [...]*layerResult{&v.resource.layerResult, &v.identity, &boundary, &session} {
		if layer.denies() {
			return verdict{}, denied(layer.deny)
		}
	}
	if levelWithoutAllow > 0 { // each level of the organization, numbered from 1, needs an SCP that allows
		return verdict{}, Decision{Reason: NoService, By: Location{Layer: LayerService, Level: levelWithoutAllow}}
	}
	// A boundary or session policy without an Allow is not yet a denial: it does not limit a resource
	// policy that names the caller directly. Note the reason for which it denies the request otherwise.
	switch {
	case e.policies.Boundary != nil && !boundary.allows():
		v.limitedBy = NoBoundary
	case len(e.policies.Session) > 0 && !session.allows():
		v.limitedBy = NoSession
	}
	return v, Decision{}
}

func denied(by Location) Decision { return Decision{Reason: ExplicitDeny, By: by} }

// serviceControl evaluates the service control policies. missing is the first organization level
// (1-based) without a matching Allow, or 0.
func (e *evaluation) serviceControl() (all layerResult, missing int) {
	if e.Principal.Kind == Service || e.Principal.ServiceLinked || e.Principal.Kind == WebIdentity {
		return layerResult{}, 0
	}
	for i, level := range e.policies.Service {
		f := e.attached(LayerService, level)
		f.deny.Level = i + 1
		if f.denies() {
			return f, 0
		}
		if !f.allows() && missing == 0 {
			missing = i + 1
		}
	}
	return layerResult{}, missing
}

func (e *evaluation) attached(l Layer, list []Attached) layerResult {
	var f layerResult
	for _, a := range list {
		e.evaluatePolicy(l, a, &f)
	}
	return f
}

// evaluatePolicy evaluates a policy that has no Principal elements and updates result. After the first
// matching Allow, it checks only Deny statements.
func (e *evaluation) evaluatePolicy(l Layer, a Attached, result *layerResult) {
	if a.Document == nil {
		return
	}
	for i := range a.rules {
		r := &a.rules[i]
		if (!r.deny && result.allows()) || result.denies() {
			continue
		}
		if !r.covers(e) || !r.conditionsHold(e) {
			continue
		}
		if r.deny {
			result.deny = a.location(l, a.Name, i)
		} else {
			result.allow = a.location(l, a.Name, i)
		}
	}
}

// resource evaluates the resource-based policy and, for a shared key, the AWS_RAM policy.
func (e *evaluation) resource() (o resourceResult) {
	if e.ignoresKeyPolicy() {
		return o
	}
	e.inResourcePolicy = true
	if e.policies.Resource != nil {
		o = e.evaluateResourcePolicy(e.policies.Resource, "")
	}
	if e.policies.Shared != nil && !o.denies() {
		o = o.merged(e.evaluateResourcePolicy(e.policies.Shared, SharedName))
	}
	e.inResourcePolicy = false
	return o
}

// evaluateResourcePolicy finds the statements of a resource-based policy, such as a key policy, that
// decide the request. It stops at the first Deny that applies. Otherwise result.allow is the Allow that
// names the caller most directly, and result.via is the first Allow that names only the caller's
// account and so delegates to IAM policies. name labels the policy in those statement locations.
func (e *evaluation) evaluateResourcePolicy(doc *Document, name string) (result resourceResult) {
	for i := range doc.rules {
		r := &doc.rules[i]
		match := r.matchPrincipal(e) // checked first: most statements in a long policy name other principals
		if match == matchNone {
			continue
		}
		// An Allow for the caller matters only if it names the caller more directly (a larger match) than the best
		// one so far. A Deny and an Allow that delegates are tracked separately, so they are never skipped here.
		allowsCaller := !r.deny && match != matchDelegated
		redundant := allowsCaller && match <= result.match
		if redundant || !r.covers(e) || !r.conditionsHold(e) {
			continue
		}
		switch {
		case r.deny:
			result.deny = doc.location(LayerResource, name, i)
			return result
		case match == matchDelegated:
			if result.delegation.Statement == 0 { // none yet: statements are numbered from 1
				result.delegation = doc.location(LayerResource, name, i)
			}
		default:
			result.allow = doc.location(LayerResource, name, i)
			result.match = match
		}
	}
	return result
}

// matchPrincipal returns how the rule's Principal or NotPrincipal element matches the caller.
func (r *rule) matchPrincipal(e *evaluation) principalMatch {
	p := e.Principal
	switch {
	case !r.notPrincipals && r.testsCallerARN && slices.Contains(r.principals, principalPattern{form: formAll}):
		return matchDirect // unlike "*" alone, which a session's boundary and session policies limit
	case !r.notPrincipals:
		return strongestMatch(r.principals, p)
	case r.deny && e.policies.Boundary != nil: // NotPrincipal exempts no caller that has a permissions boundary
		return matchDirect
	case r.deny && !exempts(r.principals, p):
		return matchDirect
	case !r.deny && strongestMatch(r.principals, p) == matchNone:
		return (&principalPattern{form: formAll}).match(p)
	}
	return matchNone
}

// covers reports whether the rule matches the request's action and resource.
func (r *rule) covers(e *evaluation) bool {
	return r.coversAction(e) && e.override(r.coversResource(e), r.deny, nil)
}

func (r *rule) coversAction(e *evaluation) bool {
	for i := range r.actions {
		if r.actions[i].matches(e) {
			return !r.notActions
		}
	}
	return r.notActions
}

func (r *rule) coversResource(e *evaluation) bool {
	if len(r.resources) == 0 {
		return true // a resource-based policy always applies to its own resource
	}
	arn, isARN := e.resourceARN()
	for i := range r.resources {
		if r.resources[i].matches(e, arn, isARN) {
			return !r.notResources
		}
	}
	return r.notResources
}

func (r *rule) conditionsHold(e *evaluation) bool {
	for i := range r.conditions {
		c := &r.conditions[i]
		holds := e.override(c.holds(e, r.deny), r.deny, c.source)
		if !holds {
			return false
		}
	}
	return true
}

// verdict combines the Allow results of all policy types once no Deny has matched.
type verdict struct {
	e         *evaluation
	resource  resourceResult
	identity  layerResult
	limitedBy Reason // NoBoundary or NoSession if that policy type has no matching Allow; otherwise 0
}

func (v *verdict) decide() Decision {
	switch {
	case v.e.policies.Retirement != nil:
		return v.retire(v.e.policies.Retirement)
	case v.e.policies.IdentityOnly:
		return v.identityOnly()
	case v.e.fromOtherAccount():
		return v.crossAccount()
	}
	return v.sameAccount()
}

// fromOtherAccount reports whether the caller belongs to an account other than the resource's.
func (r *Request) fromOtherAccount() bool {
	p := r.Principal
	return p.Kind != Service && p.Kind != WebIdentity && p.Account != r.Resource.Account
}

// identityOnly authorizes a request that has no resource-based policy, such as ListKeys.
func (v *verdict) identityOnly() Decision {
	switch {
	case v.e.Principal.Kind == Root:
		return Decision{Allowed: true, Reason: ByRoot}
	case !v.identity.allows():
		return Decision{Reason: NoIdentity}
	case v.limitedBy != 0:
		return Decision{Reason: v.limitedBy}
	}
	return Decision{Allowed: true, Reason: ByIdentity, By: v.identity.allow}
}

// sameAccount authorizes a request from the resource's own account, an AWS service or a web
// identity.
func (v *verdict) sameAccount() Decision {
	r := &v.resource
	if r.match == matchDirect || (r.match == matchLimited && v.limitedBy == 0) {
		return v.allowedByResource()
	}
	allowedByIdentity := r.delegation.Statement > 0 && v.identity.allows()
	if allowedByIdentity && v.limitedBy == 0 {
		return Decision{Allowed: true, Reason: ByIdentity, By: v.identity.allow, DelegatedBy: r.delegation}
	}
	d := v.grant()
	switch {
	case d.Allowed:
		return d
	case v.limitedBy != 0 && (d.Reason == v.limitedBy || r.match == matchLimited || allowedByIdentity):
		return Decision{Reason: v.limitedBy}
	case r.delegation.Statement > 0:
		return Decision{Reason: NoIdentity, DelegatedBy: r.delegation}
	}
	return Decision{Reason: NoResource}
}

func (v *verdict) allowedByResource() Decision {
	reason := ByResource
	if v.e.Principal.Kind == Root {
		reason = ByRoot
	}
	return Decision{Allowed: true, Reason: reason, By: v.resource.allow}
}

// crossAccount authorizes a request from another account, which both accounts must allow.
func (v *verdict) crossAccount() Decision {
	if !SupportsCrossAccount(v.e.Action) {
		return Decision{Reason: NoCrossAccount}
	}
	d := v.grant()
	if d.Allowed {
		return d
	}
	r := &v.resource
	given := r.allow
	if r.match == matchNone {
		given = r.delegation
	}
	switch {
	case given.Statement == 0:
		return d
	case v.e.Principal.Kind == Root:
		return Decision{Allowed: true, Reason: ByRoot, By: given}
	case !v.identity.allows():
		return Decision{Reason: NoIdentity, DelegatedBy: given}
	case v.limitedBy != 0:
		return Decision{Reason: v.limitedBy}
	}
	return Decision{Allowed: true, Reason: ByIdentity, By: v.identity.allow, DelegatedBy: given}
}

// SupportsCrossAccount reports whether principals in other accounts can use the action.
func SupportsCrossAccount(action string) bool {
	op, ok := strings.CutPrefix(action, "kms:")
	if !ok {
		return true
	}
	switch op {
	case "Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
		"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext", "Sign", "Verify", "GenerateMac", "VerifyMac",
		"DeriveSharedSecret", "Encapsulate", "Decapsulate", "GetPublicKey", "DescribeKey", "CreateGrant", "ListGrants",
		"RevokeGrant", "RetireGrant", "GetKeyRotationStatus":
		return true
	}
	return false
}
