package region

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// AccessQuery asks whether a principal would be allowed to perform an action.
type AccessQuery struct {
	Principal string            // ARN, unique ID or service name
	Action    string            // such as kms:Decrypt or kms:ReEncryptFrom
	Key       string            // any key identifier; empty if the action takes no key
	Context   map[string]string // condition keys (aws:*, kms:*) and encryption context pairs
	Tokens    []string          // grant tokens
	Policy    string            // replaces the key policy; only validated if Principal is empty
}

// ExplainAccess simulates the authorization of q against the state v at Region time now, and explains
// the decision. If q.Policy is set, it is validated and then evaluated in place of the stored key
// policy; without a principal, it is only validated. An invalid query yields a *kmsapi.Error.
func (r *Region) ExplainAccess(v *keyengine.View, now int64, q AccessQuery) (Explanation, error) {
	var override *policy.Document
	if q.Policy != "" {
		var validation Explanation
		override, validation = r.validatePolicy(q.Policy)
		if override == nil || q.Principal == "" { // the policy is invalid, or only validation was requested
			return validation, nil
		}
		if q.Key == "" {
			return Explanation{}, kmsapi.Errorf(kmsapi.ValidationException,
				"A key is required to evaluate a policy for a principal.")
		}
	}
	permission, ok := strings.CutPrefix(q.Action, "kms:")
	if !ok || !keyengine.IsPermission(permission) {
		return Explanation{}, kmsapi.Errorf(kmsapi.ValidationException,
			"%.80q is not a KMS action. Use a name such as kms:Decrypt; "+
				"for ReEncrypt, use kms:ReEncryptFrom or kms:ReEncryptTo.", q.Action)
	}
	caller, status, ok := r.directory().LookupPrincipal(r.Place.Partition, q.Principal)
	switch {
	case !ok:
		return Explanation{}, kmsapi.Errorf(kmsapi.ValidationException,
			"%.256q is not a valid principal. "+
				"Use the ARN of an account root, user, role or role session, "+
				"or a service name such as sns.amazonaws.com.", q.Principal)
	case status == identity.Gone:
		return Explanation{
			Action: q.Action, Resource: cmp.Or(q.Key, "*"), Principal: q.Principal, Reason: "no-principal",
			Note: "the identity file has no such user or role: it was deleted, or never made",
		}, nil
	}
	auth, account, err := r.queryAuthRequest(v, q, caller)
	if err != nil {
		return Explanation{}, err
	}

	// Authorize as for a real request, and capture the decision.
	var decision *keyengine.AuthDecision
	auth.PolicyOverride = override
	auth.Explain = true
	auth.OnDecision = func(d keyengine.AuthDecision) { decision = &d }
	facts := r.systemFacts()
	facts.Now, facts.Auth = now, auth
	facts.Caller = kmsapi.Principal{Account: account, ARN: caller.Attrs.ARN}
	err = v.CheckPermission(facts, permission, q.Key)
	if decision == nil { // no policy was evaluated, for example because the key does not exist
		return Explanation{}, err
	}
	e := newExplanation(*decision)
	if status == identity.Unlisted && decision.Reason == policy.NoIdentity {
		e.addNote("the result depends on the IAM policies of " + q.Principal +
			", but no identity file has its account " + account)
	}
	return e, nil
}

// queryAuthRequest builds the input to authorization for a query. It also returns the account in which
// the simulated request runs: the caller's, or for an AWS service, the key owner's.
func (r *Region) queryAuthRequest(
	v *keyengine.View, q AccessQuery, caller *identity.Caller,
) (a *keyengine.AuthRequest, account string, err error) {
	account = caller.Attrs.Account
	a = r.authRequestFor(caller)
	a.Overrides, a.EncryptionContext = splitContext(q.Context)
	if hosts := a.Overrides["kms:viaservice"]; len(hosts) > 0 { // implies aws:ViaAWSService and its relatives
		a.ViaService, _, _ = strings.Cut(hosts[0], ".")
		if a.ViaService == hosts[0] { // only the service's name, so use its host name in this Region
			delete(a.Overrides, "kms:viaservice")
		}
	}
	if caller.IsService() {
		account = v.Owner(q.Key)
		addServiceDefaults(q.Principal, account, a)
	}
	for _, text := range q.Tokens {
		t, err := r.openGrantToken(text)
		if err != nil {
			return nil, "", err
		}
		a.Tokens = append(a.Tokens, t.ref())
	}
	return a, account, nil
}

// addServiceDefaults fills in the request context that an AWS service would send: aws:SourceAccount
// and, for S3 and CloudWatch Logs, the source ARN as encryption context.
func addServiceDefaults(service, account string, a *keyengine.AuthRequest) {
	source := a.Overrides["aws:sourcearn"]
	if len(source) > 0 {
		if part := strings.SplitN(source[0], ":", 6); len(part) == 6 && part[4] != "" {
			account = part[4]
		}
		name, _, _ := strings.Cut(service, ".")
		contextKeys := map[string]string{"s3": "aws:s3:arn", "logs": "aws:logs:arn"}
		if key := contextKeys[name]; key != "" && len(a.EncryptionContext) == 0 {
			a.EncryptionContext = map[string]string{key: source[0]}
		}
	}
	if a.Overrides["aws:sourceaccount"] == nil {
		a.Overrides["aws:sourceaccount"] = nonEmpty(account)
	}
}

// splitContext separates a query's context into policy condition keys and encryption context pairs.
func splitContext(context map[string]string) (policy.Values, map[string]string) {
	values, pairs := policy.Values{}, map[string]string{}
	for name, value := range context {
		const contextPrefix = "kms:encryptioncontext:"
		lower := strings.ToLower(name)
		// Services use encryption context keys such as aws:s3:arn, which no condition key resembles.
		hasServiceName := strings.Count(name, ":") > 1 && !strings.Contains(name, "/")
		switch {
		case strings.HasPrefix(lower, contextPrefix):
			pairs[name[len(contextPrefix):]] = value
		case strings.HasPrefix(lower, "aws:") && hasServiceName:
			pairs[name] = value
		case strings.HasPrefix(lower, "aws:"), strings.HasPrefix(lower, "kms:"):
			values[lower] = append(values[lower], value)
		default:
			pairs[name] = value
		}
	}
	if values["aws:securetransport"] == nil {
		values["aws:securetransport"] = nonEmpty("true") // matches real requests
	}
	return values, pairs
}

// validatePolicy checks a key policy as PutKeyPolicy does, but with more detailed diagnostics. It
// returns a nil document if AWS would reject the policy.
func (r *Region) validatePolicy(text string) (*policy.Document, Explanation) {
	doc, err := policy.Parse(text)
	if err != nil {
		problems := []string{policy.Diagnose(text).Error()}
		return nil, Explanation{Reason: InvalidPolicy, Message: err.Error(), Problems: problems}
	}
	if err := doc.CheckConditions(); err != nil {
		apiErr, _ := errors.AsType[*kmsapi.Error](err)
		return nil, Explanation{Reason: InvalidPolicy, Message: apiErr.Error(), Problems: []string{err.Error()}}
	}
	var problems []string
	for s, name := range doc.ARNs() {
		if _, ok := r.identify(name); !ok {
			problem := fmt.Sprintf("line %d: %s: the identity file has no such user or role", s.Line, name)
			problems = append(problems, problem)
		}
	}
	if len(problems) > 0 {
		return nil, Explanation{Reason: InvalidPolicy, Message: policy.InvalidPrincipals().Error(), Problems: problems}
	}
	e := Explanation{Allowed: true, Reason: ValidPolicy}
	if r.directory() == nil {
		e.addNote("principals were not checked, because no identity file is configured")
	}
	e.noteUnsupported(doc.UnsupportedKeys())
	e.noteWarnings(doc.Warnings())
	return doc, e
}

// ServedRequest is one permission of a request in the Region's own audit log.
type ServedRequest struct {
	RecordedRequest
	Operation  string         `json:"operation"`
	Parameters map[string]any `json:"parameters"`       // as in the audit record
	Resource   string         `json:"resource"`         // if Key is empty: "*" or the ARN of an alias
	AtMillis   int64          `json:"at"`               // Region time
	Denial     string         `json:"denial,omitempty"` // the error message, or empty if it was authorized
	// PrincipalTags, if not empty, replaces the caller's tags from the identity file.
	PrincipalTags map[string]string `json:"principalTags,omitempty"`
	// Failed, if not nil, is the check to repeat, in place of the one for Permission.
	Failed *kmsapi.Denial `json:"failed,omitempty"`
}

// ExplainServed authorizes a request again on v, the state that served it, and explains the decision.
func (r *Region) ExplainServed(v *keyengine.View, s *ServedRequest) (e Explanation, err error) {
	facts, _ := r.recordedFacts(s.AtMillis, &s.RecordedRequest)
	auth := facts.Auth
	auth.Input, auth.Explain = audit.Input(s.Operation, s.Parameters), true
	auth.Context = auth.Overrides // for the requests that KMS makes for the caller, which replace Given
	if len(s.PrincipalTags) > 0 {
		auth.Caller.Tags = s.PrincipalTags
		delete(s.Facts, "aws:principaltag/") // which marks them as unknown
	}

	var missing []string
	auth.Evaluate = func(request *policy.Request, all *policy.Policies) policy.Decision {
		_, missing = policy.EvaluatePartial(request, all, s.lacks)
		return policy.Explain(request, all)
	}
	auth.OnDecision = func(d keyengine.AuthDecision) { e = newExplanation(d) }

	switch {
	case s.Failed != nil && s.Failed.Check == kmsapi.CheckSession:
		err = r.repeatSessionCheck(auth, s.Failed)
	case s.Failed != nil:
		auth.AuditOnly = false // it was enforced, so stop at the first denial
		err = v.RepeatCheck(facts, s.Failed)
	case s.Key == "":
		err = v.AuthorizeResource(facts, s.Permission, s.Resource)
	default:
		err = v.CheckPermission(facts, s.Permission, s.Key)
	}
	if hasErrorCode(err, kmsapi.MalformedPolicyDocumentException) && !e.Allowed {
		e.addNote("this is the lockout safety check: under the new key policy, the caller must have kms:PutKeyPolicy")
	}

	switch {
	case e.Reason == "": // no policy was evaluated
		return e, err
	case e.Soft && s.Denial == "":
		e.addNote("the request went ahead because authorization is soft")
	case s.hadResult(&e, err):
		e.Message = s.Denial
	default:
		e.addNote("this result differs from the response: " +
			"the identity file has changed since, or something that is not recorded decided")
	}
	if len(missing) > 0 {
		e.addNote("the result depends on what is not recorded, and shown as absent: " + strings.Join(missing, ", "))
	}
	return e, nil
}

// hadResult reports whether the request's response agrees with the decision and the error of the repeated check.
func (r *ServedRequest) hadResult(e *Explanation, err error) bool {
	apiErr, denied := errors.AsType[*kmsapi.Error](err)
	switch {
	case r.Failed == nil:
		return e.Allowed == (r.Denial == "")
	case r.Failed.Reason == "": // another Region decided, and sent only its error
		return denied && apiErr.Message == r.Denial
	}
	return e.Reason == r.Failed.Reason
}

// repeatSessionCheck is like [keyengine.View.RepeatCheck] for an STS request.
func (r *Region) repeatSessionCheck(auth *keyengine.AuthRequest, d *kmsapi.Denial) error {
	q, policies, err := r.directory().DeniedRequest(r.Place.Partition, r.Place.Region, *auth.Caller, *auth.Policies, d)
	if err != nil {
		return err
	}
	auth.OnDecision(keyengine.AuthDecision{
		Action:    q.Action,
		Resource:  q.Resource.ARN,
		Principal: q.Principal.ARN,
		Decision:  auth.Evaluate(q, policies),
	})
	return nil
}
