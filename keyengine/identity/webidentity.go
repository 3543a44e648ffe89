package identity

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// invalidIdentityToken is the STS error code for an unusable web identity token.
const invalidIdentityToken = "InvalidIdentityToken"

// maxWebToken is STS's limit on the length of a web identity token.
const maxWebToken = 20000

// The claims with which an identity provider names a role session, and limits its role and its duration.
const (
	sessionNameClaim     = "https://aws.amazon.com/role_session_name"
	rolesClaim           = "https://aws.amazon.com/roles"
	sessionDurationClaim = "https://aws.amazon.com/session_duration"
)

// A WebToken holds the claims of an OpenID Connect ID token whose signature was not verified.
type WebToken struct {
	Issuer   string // iss, without https:// and a trailing slash
	Subject  string // sub
	Audience string // azp if present, and otherwise the first aud
	// SessionName is the name that the provider requires for the role session, or "" if it leaves that open.
	SessionName string
	// MaxSeconds limits the session's duration, unless it is 0.
	MaxSeconds int32
	claims     map[string]any
}

// ParseWebToken decodes a JSON Web Token and checks its validity period at now, in Unix
// milliseconds. It does not verify the signature. Errors never include the token.
func ParseWebToken(text string, now int64) (*WebToken, *kmsapi.Error) {
	t := &WebToken{}
	parts := strings.SplitN(text, ".", 4)
	if len(text) > maxWebToken || len(parts) != 3 {
		return nil, kmsapi.Errorf(invalidIdentityToken,
			"The web identity token must be a JWT of three dot-separated parts and at most %d characters.", maxWebToken)
	}
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(parts[1]), "="))
	if err == nil {
		err = json.Unmarshal(payload, &t.claims)
	}
	if err != nil {
		return nil, kmsapi.Errorf(invalidIdentityToken,
			"The payload of the web identity token is not a base64url-encoded JSON object.")
	}

	for _, name := range []string{"iss", "sub", "aud"} {
		if t.claim(name) == nil {
			return nil, kmsapi.Errorf(invalidIdentityToken, "Missing a required claim: %s", name)
		}
	}

	expires, ok := t.claims["exp"].(float64)
	notBefore, _ := t.claims["nbf"].(float64)
	switch seconds := float64(now) / 1000; {
	case !ok:
		return nil, kmsapi.Errorf(invalidIdentityToken, "Missing a required claim: exp")
	case seconds >= expires:
		return nil, &kmsapi.Error{
			Code:    kmsapi.ExpiredTokenException,
			Status:  400,
			Message: "Token expired: the exp claim is in the past.",
		}
	case seconds < notBefore:
		return nil, kmsapi.Errorf(invalidIdentityToken,
			"The web identity token is not valid yet: the nbf claim is in the future.")
	}

	if name := t.claims[sessionNameClaim]; name != nil {
		t.SessionName, _ = name.(string)
		if !isSessionName(t.SessionName) {
			return nil, kmsapi.Errorf(invalidIdentityToken,
				"The claim %s must be a string of 2 to 64 letters, digits and characters of _+=,.@-", sessionNameClaim)
		}
	}

	if duration := t.claims[sessionDurationClaim]; duration != nil {
		seconds, err := strconv.ParseInt(fmt.Sprint(duration), 10, 32) // a number, or a string of digits
		if err != nil || seconds < 900 || seconds > 12*hour {
			return nil, kmsapi.Errorf(invalidIdentityToken,
				"The claim %s must be a whole number of seconds from 900 to 43200.", sessionDurationClaim)
		}
		t.MaxSeconds = int32(seconds)
	}

	t.Issuer = strings.TrimSuffix(strings.TrimPrefix(t.claim("iss")[0], "https://"), "/")
	t.Subject, t.Audience = t.claim("sub")[0], t.audiences()[0]
	return t, nil
}

// claim returns the non-empty strings of a claim that is a string or a list.
func (t *WebToken) claim(name string) (values []string) {
	list, ok := t.claims[name].([]any)
	if !ok {
		list = []any{t.claims[name]}
	}
	for _, v := range list {
		if s, _ := v.(string); s != "" {
			values = append(values, s)
		}
	}
	return values
}

// audiences returns the values of the aud condition key, for which IAM prefers the azp claim.
func (t *WebToken) audiences() []string {
	if azp := t.claim("azp"); azp != nil {
		return azp
	}
	return t.claim("aud")
}

// addConditionKeys sets a policy condition key, named ISSUER:CLAIM, for each token claim that IAM
// exposes. Other claims are not visible to policies.
func (t *WebToken) addConditionKeys(values policy.Values) {
	names := []string{"sub", "amr", "email"}
	if strings.HasPrefix(t.Issuer, "token.actions.githubusercontent.com") {
		names = append(names, "actor", "actor_id", "enterprise_id", "environment", "job_workflow_ref", "ref",
			"repository", "repository_id", "repository_owner_id", "workflow")
	}
	for _, prefix := range []string{t.Issuer + ":", t.Issuer + "/:"} { // providers differ on the final slash
		for _, name := range names {
			values.Set(prefix+name, t.claim(name)...)
		}
		values.Set(prefix+"aud", t.audiences()...)
		values.Set(prefix+"oaud", t.claim("aud")...)
	}
}

// Caller returns the token's subject as a caller in the account of the role that it wants to
// assume.
func (t *WebToken) Caller(partition, roleARN string) *Caller {
	account, _, _ := parseRole(roleARN)
	provider := t.Issuer
	// Built into IAM, so they have no ARN.
	if provider != "accounts.google.com" && provider != "cognito-identity.amazonaws.com" {
		provider = iamARN(partition, account, "oidc-provider/"+provider)
	}
	return &Caller{Attrs: policy.Principal{
		Kind: policy.WebIdentity, Account: account, Provider: provider,
		UserName: excerpt(t.Subject), UserID: excerpt(provider + ":" + t.Audience + ":" + t.Subject),
	}}
}

// AssumeRoleWithWebIdentity validates a request and authorizes it by the role's trust policy alone.
// The returned session does not have an access key or timestamps yet.
func (d *Directory) AssumeRoleWithWebIdentity(c RequestContext, t *WebToken, in AssumeRole) (*Session, *kmsapi.Error) {
	const action = "sts:AssumeRoleWithWebIdentity"
	session, apiErr := in.check()
	if apiErr != nil {
		return nil, apiErr
	}
	if t.SessionName != "" && t.SessionName != in.SessionName {
		return nil, invalid(in.SessionName, "roleSessionName", "Member must equal the token's claim "+sessionNameClaim)
	}
	limitsRoles := t.claims[rolesClaim] != nil
	if limitsRoles && !slices.Contains(t.claim(rolesClaim), in.RoleARN) {
		return nil, kmsapi.Errorf(invalidIdentityToken,
			"The claim %s does not list the role %s", rolesClaim, excerpt(in.RoleARN))
	}
	account, role, ok := d.roleByARN(c.Partition, in.RoleARN)
	if !ok {
		return nil, kmsapi.Errorf(AccessDenied,
			"Not authorized to perform %s: there is no role %s", action, excerpt(in.RoleARN))
	}
	caller := t.Caller(c.Partition, in.RoleARN) // the token's subject, as a federated principal
	conditions := d.sessionConditions(c, account.id)
	t.addConditionKeys(conditions)
	conditions.Set("sts:RoleSessionName", in.SessionName)
	conditions.Set("aws:FederatedProvider", caller.Attrs.Provider)
	if limitsRoles {
		conditions.Set("sts:RoleAuthorizedByIdp", "true")
	}
	request := policy.Request{
		Principal: &caller.Attrs, Action: action, Region: c.Region, Now: c.Now, Context: conditions,
		Resource: policy.Resource{ARN: in.RoleARN, Account: account.id, Tags: role.tags},
	}
	if decision := policy.Evaluate(&request, &policy.Policies{Resource: role.trust.Document}); !decision.Allowed {
		apiErr := kmsapi.Errorf(AccessDenied,
			"Not authorized to perform %s: the trust policy of %s does not allow provider %s with sub %q and aud %q",
			action, in.RoleARN, excerpt(caller.Attrs.Provider), excerpt(t.Subject), excerpt(t.Audience))
		apiErr.Denial = denial(&request, conditions, decision)
		return nil, apiErr
	}
	session.Account, session.Role, session.RoleID = account.id, role.name, role.id
	if apiErr := session.checkDurationAndChain(caller, account, role, in.Seconds); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := account.checkSessionPolicies(in.PolicyARNs); apiErr != nil {
		return nil, apiErr
	}
	return session, nil
}
