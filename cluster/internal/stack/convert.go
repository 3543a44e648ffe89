package stack

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/sigv4"
)

// The built-in administrator of the mirrored account. It exists because the development key is a
// root user, and root users cannot assume roles.
const (
	AdminUser      = "meridian-admin"
	AdminAccessKey = "AKIAMERIDIANADMIN000"
	AdminSecret    = "meridian-admin"
)

const (
	// administratorAccess is the only AWS managed policy whose text Meridian has.
	administratorAccess = "AdministratorAccess"
	// denyAllName names the deny-all policy that replaces a policy that Meridian cannot use. Simply
	// omitting such a policy could drop a Deny statement.
	denyAllName = "meridian-deny-all"
	denyAll     = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}`
	// Limits of the identity file.
	maxAttached, maxGroups, maxRevoked = 20, 10, 5000
)

// converter translates IAM entities to the identity file's format. Emulators accept input that AWS
// and the identity file reject, so it validates each entity alone: one bad entity must not
// invalidate the rest.
type converter struct {
	policies map[string]string // names of the usable managed policies, by ARN
	names    map[string]bool   // "kind name" in lower case, because IAM names are case-insensitive
	warnings []string
}

// convert builds the mirrored account and describes what it could not represent. keys holds the
// access keys by user ID, and secrets the secrets by access key ID. Every known key that is not
// usable is listed as revoked.
func convert(in iamPage, keys map[string][]accessKey, secrets map[string]string) (account, []string, error) {
	out := account{
		ID: sigv4.DevelopmentAccount, Mirrored: true,
		Policies: []entity{{Name: denyAllName, Document: denyAll}},
		Users:    []entity{{Name: AdminUser, Policies: []string{administratorAccess}, Keys: []accessKey{{ID: AdminAccessKey, Secret: AdminSecret}}}},
	}
	for _, e := range slices.Concat(in.Users, in.Groups, in.Roles) {
		if !strings.Contains(e.ARN, ":iam::"+out.ID+":") {
			return out, nil, fmt.Errorf("%.200s is not in account %s: configure the emulator to use that account (for moto, unset MOTO_ACCOUNT_ID)", e.ARN, out.ID)
		}
	}
	c := converter{policies: map[string]string{}, names: map[string]bool{"policy " + denyAllName: true, "user " + AdminUser: true}}
	for _, p := range slices.SortedFunc(slices.Values(in.Policies), func(a, b iamPolicy) int { return cmp.Compare(a.ARN, b.ARN) }) {
		if isAWSManaged(p.ARN) {
			continue
		}
		var e entity
		e.Path, e.Name = splitARN(p.ARN)
		for _, v := range p.Versions {
			if v.IsDefaultVersion {
				e.Document = decodeDocument(v.Document)
			}
		}
		if c.accept("policy", e, account{Policies: []entity{e}}) {
			out.Policies, c.policies[p.ARN] = append(out.Policies, e), e.Name
		}
	}
	groups := map[string]bool{}
	for _, g := range in.Groups {
		e := baseEntity(g)
		if e.Path = ""; c.accept("group", e, account{Groups: []entity{e}}) {
			out.Groups, groups[e.Name] = append(out.Groups, c.attach(e, g)), true
		}
	}
	for _, r := range in.Roles {
		e := baseEntity(r)
		e.ID, e.TrustPolicy, e.MaxSeconds = uniqueID("AROA", r.RoleID), decodeDocument(r.TrustPolicy), r.MaxSessionDuration
		if c.accept("role", e, account{Roles: []entity{e}}) {
			out.Roles = append(out.Roles, c.attach(e, r))
		}
	}
	revoked := maps.Clone(secrets)
	for _, u := range in.Users {
		e := baseEntity(u)
		e.ID = uniqueID("AIDA", u.UserID)
		for _, k := range keys[u.UserID] {
			revoked[k.ID] = ""
			if k.Secret = secrets[k.ID]; k.Secret == "" {
				c.warn("access key %s of user %s is rejected, because it was not created through Meridian's endpoint and its secret is unknown", k.ID, e.Name)
			} else if k.Status == "Active" {
				e.Keys = append(e.Keys, k)
			}
		}
		if !c.accept("user", e, account{Users: []entity{e}}) {
			continue
		}
		e = c.attach(e, u)
		if e.Groups = u.Groups; len(e.Groups) > maxGroups || slices.ContainsFunc(e.Groups, func(g string) bool { return !groups[g] }) {
			c.warn("user %s is denied everything, because it is in a skipped group or in more than %d groups", e.Name, maxGroups)
			e.Groups, e.Policies = nil, []string{denyAllName}
		}
		out.Users = append(out.Users, e)
	}
	for _, u := range out.Users {
		for _, k := range u.Keys {
			delete(revoked, k.ID)
		}
	}
	out.Revoked = slices.Sorted(maps.Keys(revoked))
	out.Revoked = out.Revoked[:min(len(out.Revoked), maxRevoked)]
	return out, c.warnings, nil
}

func (c *converter) warn(format string, args ...any) {
	c.warnings = append(c.warnings, fmt.Sprintf(format, args...))
}

// linePrefix matches the line numbers in parser errors, which refer to a file that nobody sees.
var linePrefix = regexp.MustCompile(`(?m)^line \d+: `)

// accept reports whether e has an unused name and is valid. It validates the alone argument, an
// account that contains only e.
func (c *converter) accept(kind string, e entity, alone account) bool {
	key := kind + " " + strings.ToLower(e.Name)
	if c.names[key] {
		c.warn("%s %s is skipped, because its name is already in use", kind, e.Name)
		return false
	}
	if err := alone.validate(); err != nil {
		c.warn("%s %s is skipped: %s", kind, e.Name, linePrefix.ReplaceAllString(err.Error(), ""))
		return false
	}
	c.names[key] = true
	return true
}

// attach returns e with the managed policies and permissions boundary of the upstream entity in.
func (c *converter) attach(e entity, in iamEntity) entity {
	for _, arn := range in.Attached {
		switch name := c.policyName(arn); {
		case name != "":
			e.Policies = append(e.Policies, name)
		case isAWSManaged(arn):
			c.warn("%s is ignored for %s, because Meridian has the text of no AWS managed policy except %s", arn, e.Name, administratorAccess)
		default:
			c.warn("%s is denied everything, because its policy %s was skipped", e.Name, arn)
			e.Policies = append(e.Policies, denyAllName)
		}
	}
	if len(e.Policies) > maxAttached {
		c.warn("%s is denied everything, because it has more than %d managed policies", e.Name, maxAttached)
		e.Policies = []string{denyAllName}
	}
	if in.Boundary != "" {
		if e.Boundary = c.policyName(in.Boundary); e.Boundary == "" {
			c.warn("%s is denied everything, because the text of its permissions boundary %s is unavailable", e.Name, in.Boundary)
			e.Boundary = denyAllName
		}
	}
	return e
}

// policyName returns the identity file's name for a managed policy, or "" if the policy's document
// is not available.
func (c *converter) policyName(arn string) string {
	// A customer managed policy of the same name hides the built-in one.
	if strings.HasSuffix(arn, ":iam::aws:policy/"+administratorAccess) && !c.names["policy "+strings.ToLower(administratorAccess)] {
		return administratorAccess
	}
	return c.policies[arn]
}

// baseEntity converts the fields that are common to users, groups and roles, except references to
// other entities.
func baseEntity(in iamEntity) entity {
	e := entity{Tags: map[string]string{}}
	e.Path, e.Name = splitARN(in.ARN)
	for _, t := range in.Tags {
		if !strings.HasPrefix(t.Key, "aws:") { // CloudFormation's tags; the identity file reserves the prefix
			e.Tags[t.Key] = t.Value
		}
	}
	for _, p := range slices.Concat(in.UserPolicies, in.GroupPolicies, in.RolePolicies) {
		e.Inline = append(e.Inline, entity{Name: p.PolicyName, Document: decodeDocument(p.PolicyDocument)})
	}
	return e
}

func isAWSManaged(arn string) bool { return strings.Contains(arn, ":iam::aws:policy/") }

// splitARN returns the path and name in the ARN of an IAM entity.
func splitARN(arn string) (path, name string) {
	first, last := strings.IndexByte(arn, '/'), strings.LastIndexByte(arn, '/')
	return arn[max(first, 0) : last+1], arn[last+1:]
}

// uniqueID adds IAM's prefix to an ID that lacks it, as moto's user IDs do.
func uniqueID(prefix, id string) string {
	if id == "" {
		return "" // the identity file derives one from the name
	}
	return prefix + strings.TrimPrefix(strings.ToUpper(id), prefix)
}

// decodeDocument returns the JSON of a policy document. IAM percent-encodes documents, but moto
// returns some of them unencoded.
func decodeDocument(text string) string {
	if decoded, err := url.PathUnescape(text); err == nil && !strings.HasPrefix(strings.TrimSpace(text), "{") {
		return decoded
	}
	return text
}
