package policy

import (
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Request is an API request to be authorized in one Region.
type Request struct {
	Principal *Principal
	Action    string // for example kms:Decrypt
	Resource  Resource
	Region    string // aws:RequestedRegion condition key
	Now       int64  // Unix milliseconds, for aws:CurrentTime and aws:EpochTime
	// EncryptionContext is the request's encryption context or, for CreateGrant, the new grant's
	// constraints. It is matched against grants and supplies the kms:EncryptionContext:… and
	// kms:EncryptionContextKeys condition keys.
	EncryptionContext map[string]string
	// Context supplies all other condition keys. If nil, they are absent.
	Context Context
}

// Resource is the target of a request.
type Resource struct {
	ARN            string            // key, alias or role ARN; "*" if the request has no resource
	Account        string            // ID of the owning account
	Aliases        []string          // kms:ResourceAliases, with the alias/ prefix; if nil, Context supplies them
	Tags           map[string]string // aws:ResourceTag condition keys
	FromCiphertext bool
}

// Context supplies condition key values on demand. Lookup receives a lowercase key and returns an
// empty result if the key is absent. Keys about the principal, resource, time and encryption
// context come from the Request instead, except kms:ResourceAliases when Resource.Aliases is nil.
type Context interface {
	Lookup(key string) []string
}

// Values is a Context backed by a map with lowercase keys.
type Values map[string][]string

// Lookup returns the values of a policy condition key. It implements Context.
func (v Values) Lookup(key string) []string { return v[key] }

// Set stores the values of a condition key, which is case-insensitive.
func (v Values) Set(key string, values ...string) { v[strings.ToLower(key)] = values }

// Policies holds the parsed policies that apply to a request. If a policy fails to parse, the
// caller must reject the request, because omitting the policy could omit a Deny.
type Policies struct {
	// Resource is the key policy, or a role's trust policy. Nil allows nothing.
	Resource *Document
	// Shared is the additional policy of a key that is shared through AWS RAM, or nil.
	Shared *Document
	// IdentityOnly means that identity policies alone decide, because the request (such as ListKeys) has
	// no resource-based policy.
	IdentityOnly bool
	// Grants holds the key's grants, or is nil if it has none.
	Grants Grants
	// Retirement is the grant that a RetireGrant request names, or nil.
	Retirement *Retirement
	// Identity holds the identity policies of the user and its groups, or of the role.
	Identity []Attached
	Boundary *Attached // permissions boundary, or nil
	// Session holds the session policies, if any were passed when the session was created.
	Session []Attached
	// Service holds the service control policies of each level, from the organization root down to
	// the caller's account. It is empty for the management account and outside an organization.
	Service [][]Attached
}

// Attached is a policy with the name that identifies it in decisions and explanations.
type Attached struct {
	Name string
	*Document
}

// Grants looks up a KMS key's grants by grantee principal.
type Grants interface {
	// To yields the ID and content of each grant whose grantee is exactly this ARN or service name.
	To(grantee string) iter.Seq2[string, Grant]
	// Candidates is like To and uses the same order, but may skip grants that do not allow the
	// operation and encryption context. This lets implementations use an index.
	Candidates(grantee, operation string, context map[string]string) iter.Seq2[string, Grant]
}

// Grant is a KMS grant. Operation names have no "kms:" prefix.
type Grant interface {
	// Allows reports whether the grant covers an operation with this encryption context.
	Allows(operation string, context map[string]string) bool
	// IssuedBy reports whether a principal of the account created the grant.
	IssuedBy(account string) bool
	// WhyNot explains why the grant does not allow the operation, or returns "" if it does. Only
	// Explain calls it.
	WhyNot(operation string, context map[string]string) string
}

// lookup returns the values of a lowercase condition key. A single value may be stored in buf to
// avoid an allocation. Many conditions can name the same large list, so lookup charges each value to
// the work budget, and returns nothing once the budget is exhausted.
func (e *evaluation) lookup(key string, buf *[1]string) []string {
	if e.steps > maxSteps {
		return nil
	}
	if strings.HasPrefix(key, "aws:requesttag/") { // Context searches all tags of the request
		e.lookup("aws:tagkeys", buf)
	}
	if e.guess != nil && e.guess.unknown(key) {
		e.guess.read = key
	}
	values := e.valuesOf(key, buf)
	e.spend(stepsPerItem * len(values))
	return values
}

// valuesOf returns the request's values for a lowercase condition key, or nil if the key is absent.
// Keys that do not follow from the request's own fields are looked up in e.Context. A single value may
// be returned in buf, to avoid an allocation.
func (e *evaluation) valuesOf(key string, buf *[1]string) []string {
	single := func(s string) []string {
		if s == "" {
			return nil
		}
		buf[0] = s
		return buf[:]
	}

	p, r := e.Principal, &e.Request.Resource
	if tag, ok := strings.CutPrefix(key, "aws:principaltag/"); ok {
		return e.lookupFold(p.Tags, tag)
	}
	if tag, ok := strings.CutPrefix(key, "aws:resourcetag/"); ok {
		return e.lookupFold(r.Tags, tag)
	}
	if tag, ok := strings.CutPrefix(key, "iam:resourcetag/"); ok && !ActionLacksKey(e.Action, key) {
		return e.lookupFold(r.Tags, tag)
	}
	if name, ok := strings.CutPrefix(key, "kms:encryptioncontext:"); ok {
		return e.lookupFold(e.EncryptionContext, name)
	}

	switch key {
	case "aws:principalarn":
		return single(p.principalARN())
	case "aws:principalaccount":
		return single(p.Account)
	case "kms:calleraccount":
		if ActionLacksKey(e.Action, key) {
			return nil
		}
		return single(p.Account)
	case "aws:principaltype":
		return single(p.Kind.typeName())
	case "aws:userid":
		return single(p.UserID)
	case "aws:username":
		return single(p.UserName)
	case "aws:principalorgid":
		return single(p.OrgID)
	case "aws:principalorgpaths":
		return p.OrgPaths
	case "aws:principalisawsservice":
		return single(strconv.FormatBool(p.Kind == Service))
	case "aws:principalservicename":
		return single(p.Service)
	case "aws:principalservicenameslist":
		return single(p.Service)
	case "aws:multifactorauthpresent":
		if p.MFA == nil {
			return nil
		}
		return single(strconv.FormatBool(*p.MFA))
	case "aws:multifactorauthage":
		if p.MFA == nil || !*p.MFA {
			return nil
		}
		return single(strconv.FormatInt(p.MFAAge, 10))
	case "aws:tokenissuetime":
		if p.TokenIssued == 0 {
			return nil
		}
		return single(timestamp(p.TokenIssued))
	case "aws:currenttime":
		return single(timestamp(e.Now))
	case "aws:epochtime":
		return single(strconv.FormatInt(e.Now/1000, 10))
	case "aws:requestedregion":
		return single(e.Region)
	case "aws:resourceaccount":
		return single(r.Account)
	case "kms:resourcealiases":
		if e.inResourcePolicy { // AWS documents this key only for IAM policies
			return nil
		}
		if r.Aliases != nil {
			return r.Aliases
		}
	case "kms:encryptioncontextkeys":
		return slices.Sorted(maps.Keys(e.EncryptionContext))
	}

	if e.Context == nil {
		return nil
	}
	return e.Context.Lookup(key)
}

// lookupFold returns the values of all entries in m whose key equals name ignoring case, sorted for
// determinism.
func (e *evaluation) lookupFold(m map[string]string, name string) []string {
	var found []string
	for k, v := range m {
		if !e.spend(max(stepsPerItem, len(k))) {
			return nil
		}
		if SameName(k, name) {
			found = append(found, v)
		}
	}
	slices.Sort(found)
	return found
}

// SameName reports whether name matches the lowercase name in a condition key, ignoring case. Case
// folding and lowercasing disagree on a few letters, such as İ. Either counts as a match, so that
// such letters cannot disable a Deny.
func SameName(name, lower string) bool {
	return strings.EqualFold(name, lower) || strings.ToLower(name) == lower
}

func timestamp(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05Z") }

// principalARN returns the aws:PrincipalArn condition key, which for a role session is the role's
// ARN.
func (p *Principal) principalARN() string {
	if p.Kind == RoleSession && p.Role != "" {
		return p.Role
	}
	return p.ARN
}

// typeName returns the value of the aws:PrincipalType condition key.
func (k Kind) typeName() string {
	switch k {
	case Root:
		return "Account"
	case User:
		return "User"
	case RoleSession:
		return "AssumedRole"
	case FederatedUser:
		return "FederatedUser"
	}
	return ""
}
