package region

import (
	"cmp"
	"regexp"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// RecordedRequest is one use of a key, as far as a CloudTrail record describes it.
type RecordedRequest struct {
	Principal  string            `json:"principal"`        // ARN
	Issuer     string            `json:"issuer,omitempty"` // ARN of a session's role or user
	ViaService string            `json:"viaService,omitempty"`
	Permission string            `json:"permission"`      // such as ReEncryptFrom
	Key        string            `json:"key,omitempty"`   // key ARN
	Alias      string            `json:"alias,omitempty"` // alias ARN, if the request named one
	Context    map[string]string `json:"context,omitempty"`
	Facts      map[string]string `json:"facts,omitempty"`    // by lowercase condition key; "" marks an unknown prefix
	External   bool              `json:"external,omitempty"` // AWS served it, and sets more condition keys
	Tags       map[string]string `json:"tags,omitempty"`     // tried in place of the key's own after a denial
	Aliases    []string          `json:"aliases,omitempty"`  // likewise

	NewGrant *kmsapi.CreateGrantRequest `json:"newGrant,omitempty"` // the parameters of CreateGrant
}

// Prediction is what would happen to a [RecordedRequest].
type Prediction struct {
	Explanation
	AliasTarget  string   `json:"aliasTarget,omitempty"`  // ARN of the key that the alias names
	Unusable     bool     `json:"unusable,omitempty"`     // the key's state prevents the use of its material
	Missing      []string `json:"missing,omitempty"`      // unknown condition keys on which Allowed depends
	Statement    int      `json:"statement,omitempty"`    // the key policy's deciding or delegating statement, from 1
	Grant        string   `json:"grant,omitempty"`        // ID of the deciding grant
	NeedsIAM     bool     `json:"needsIam,omitempty"`     // allowed only together with an identity policy
	AssumedIAM   bool     `json:"assumedIam,omitempty"`   // that policy is unknown, and assumed to allow everything
	NeedsTags    bool     `json:"needsTags,omitempty"`    // denied, but allowed with the request's Tags
	NeedsAliases bool     `json:"needsAliases,omitempty"` // likewise

	Cases        []policy.Case `json:"cases,omitempty"`        // with the caller's known identity policies
	CasesWithIAM []policy.Case `json:"casesWithIam,omitempty"` // if AssumedIAM, with one that allows everything
}

var allowAll, _ = policy.ParseIdentity(`{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}`)

// Predict is like [Region.Predict] for a state that no node serves. directory may be nil.
func Predict(directory *identity.Directory, v *keyengine.View, now int64, req *RecordedRequest) Prediction {
	config := Config{Place: v.Place(), Directory: func() *identity.Directory { return directory }}
	r := &Region{state: &state{authorizer: authorizer{Config: config}}}
	return r.Predict(v, now, req)
}

// Predict evaluates a request against the state v at Region time now, without running it. Unlike a real
// request, it does not stop at the first obstacle: it checks the alias, the authorization and the key's state.
func (r *Region) Predict(v *keyengine.View, now int64, req *RecordedRequest) (p Prediction) {
	facts, listed := r.recordedFacts(now, req)
	auth := facts.Auth
	if req.NewGrant != nil {
		auth.Input = req.NewGrant
	}
	hasIAM := auth.Caller.Kind != policy.Service
	p.AssumedIAM = !listed || (req.External && hasIAM && len(auth.Policies.Identity) == 0)
	// The callback sees the key that the engine has found, and lets it go on to check the key's state.
	var request *policy.Request
	var policies policy.Policies
	auth.Evaluate = func(found *policy.Request, all *policy.Policies) policy.Decision {
		request, policies = found, *all
		return policy.Decision{Allowed: true}
	}
	if req.Alias != "" && v.CheckPermission(facts, req.Permission, req.Alias) == nil {
		p.AliasTarget = request.Resource.ARN
	}
	if v.CheckPermission(facts, req.Permission, req.Key) != nil { // there is no such key
		return p
	}
	p.authorize(req, *request, policies)
	usesMaterial := req.Permission != "DescribeKey" && req.Permission != "CreateGrant"
	if req.Key != "" && usesMaterial {
		_, err := v.Use(facts, req.Permission, req.Key)
		p.Unusable = err != nil
	}
	p.Allowed = p.Allowed || (auth.AuditOnly && !req.External)
	if !listed && !req.External && auth.Caller.Kind != policy.FederatedUser {
		p.Explanation = Explanation{Reason: "no-principal"} // it has been removed from the identity file
	}
	return p
}

// recordedFacts returns the input to authorization for a recorded request. listed reports whether the identity
// file defines the caller.
func (r *Region) recordedFacts(now int64, req *RecordedRequest) (facts keyengine.Facts, listed bool) {
	known, status, _ := r.directory().LookupPrincipal(r.Place.Partition, req.Principal)
	caller := *cmp.Or(known, new(identity.Caller)) // the alias and the key's state do not depend on the caller
	listed = known != nil && status == identity.Listed
	req.complete(&caller.Attrs, listed)
	auth := r.authRequestFor(&caller)
	auth.ViaService, auth.EncryptionContext = req.ViaService, req.Context
	auth.Overrides = policy.Values{"aws:securetransport": {"true"}}
	for key, value := range req.Facts {
		auth.Overrides[key] = nonEmpty(value)
	}
	return keyengine.Facts{Now: now, Auth: auth, Caller: caller.Principal()}, listed
}

// complete adds the record's facts to the caller. listed reports whether the identity file defines the caller.
func (r *RecordedRequest) complete(who *policy.Principal, listed bool) {
	if id := r.Facts["aws:userid"]; listed && r.External && id != "" && id != who.UserID {
		r.Facts["aws:userid"] = "" // the identity file has made up another ID
	} else if !listed {
		who.UserID = id
		who.Role = cmp.Or(r.Issuer, who.Role) // unlike the session's ARN, the issuer's has the role's path
		who.User = cmp.Or(r.Issuer, who.User)
	}
	if mfa := r.Facts["aws:multifactorauthpresent"]; mfa != "" {
		who.MFA = new(mfa == "true")
	}
	if issued, err := time.Parse(time.RFC3339, r.Facts["aws:tokenissuetime"]); err == nil {
		who.TokenIssued = issued.UnixMilli()
	}
}

// lacks reports whether the record leaves a condition key unknown.
func (r *RecordedRequest) lacks(key string) bool {
	for prefix, value := range r.Facts {
		if value == "" && strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return r.External && !policy.SupportsKey(key)
}

// callerKey matches the condition keys that depend on the caller, and not on the Region or the way to it.
var callerKey = regexp.MustCompile(
	`^(aws:(principal|resourceorg|user(id|name)|sourceidentity|multifactor|tokenissuetime|federated)|sts:|saml:)`,
)

// authorize evaluates the policies, and records the decision and what it rests on.
func (p *Prediction) authorize(req *RecordedRequest, r policy.Request, all policy.Policies) {
	keyOnly := all
	keyOnly.Identity = nil
	if p.AssumedIAM {
		all.Identity = []policy.Attached{{Document: allowAll}}
		p.Cases = policy.Cases(&r, &keyOnly, req.lacks, callerKey.MatchString)
		p.CasesWithIAM = policy.Cases(&r, &all, req.lacks, callerKey.MatchString)
	} else {
		p.Cases = policy.Cases(&r, &all, req.lacks, callerKey.MatchString)
	}
	d, missing := policy.EvaluatePartial(&r, &all, req.lacks)
	byKey, byKeyMissing := policy.EvaluatePartial(&r, &keyOnly, req.lacks)
	switch {
	case !d.Allowed:
		own, aliases := r.Resource.Tags, append([]string{}, req.Aliases...) // nil selects the key's own aliases
		allowedWith := func(tags map[string]string, aliases []string) bool {
			r.Resource.Tags, r.Resource.Aliases = tags, aliases
			d, _ := policy.EvaluatePartial(&r, &all, req.lacks)
			return d.Allowed
		}
		p.NeedsAliases = allowedWith(req.Tags, aliases) && !allowedWith(req.Tags, nil)
		p.NeedsTags = allowedWith(req.Tags, nil) || (p.NeedsAliases && !allowedWith(own, aliases))
	case !byKey.Allowed:
		p.NeedsIAM = true
	case p.AssumedIAM || byKeyMissing == nil:
		d, missing = byKey, byKeyMissing
	}
	p.Explanation = newExplanation(keyengine.AuthDecision{Decision: d})
	p.Missing, p.Grant = missing, d.By.Grant
	for _, where := range []policy.Location{d.DelegatedBy, d.By} {
		if where.Layer == policy.LayerResource && where.Policy != policy.SharedName {
			p.Statement = where.Statement
		}
	}
}
