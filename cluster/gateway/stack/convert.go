package stack

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// The built-in administrator of the mirrored account. It exists because the development key is a
// root user, and root users cannot assume roles.
const (
	AdminUser      = "meridian-admin"
	AdminAccessKey = "AKIAMERIDIANADMIN001"
	AdminSecret    = "public-test-secret"
	// The secret of its older key is part of its ARN, which tools that mask secrets, such as Ansible, then corrupt.
	oldAdminKey, oldAdminSecret = "AKIAMERIDIANADMIN000", "meridian-admin"
)

const (
	// The AWS managed policies that need no lookup. denyAllARN replaces a policy that Meridian cannot
	// use, because simply omitting that policy could drop a Deny statement.
	administratorARN = "arn:aws:iam::aws:policy/AdministratorAccess"
	denyAllARN       = "arn:aws:iam::aws:policy/AWSDenyAll"
	denyAll          = `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}`
	// Limits of the identity file.
	maxAttached, maxGroups, maxRevoked = 20, 10, 5000
)

// converter translates IAM entities to the identity file's format. Emulators accept input that AWS
// and the identity file reject, so it validates each entity alone: one bad entity must not
// invalidate the rest.
type converter struct {
	account    string
	keys       map[string][]accessKey // by user ID
	secrets    map[string]string      // by access key ID
	awsManaged map[string]string      // policy documents, by ARN

	out      account
	policies map[string]string // how entities refer to each managed policy, by ARN; empty if it is unusable
	names    map[string]bool   // "kind name" in lower case, because IAM names are case-insensitive
	warnings []string          // what could not be represented
}

// convert translates the backend emulator's IAM entities into an account of Meridian's identity file.
// accept validates each entity in an account of its own, so an invalid one is skipped with a warning.
// Policies and groups come before the entities that refer to them.
func (c *converter) convert(in iamPage) (account, error) {
	for _, e := range slices.Concat(in.Users, in.Groups, in.Roles) {
		if arnField(e.ARN, arnAccount) != c.account {
			return account{}, fmt.Errorf("%.200s is not in account %s: configure the emulator to use that account "+
				"(for moto, unset MOTO_ACCOUNT_ID)", e.ARN, c.account)
		}
	}
	// AWSDenyAll replaces any unusable policy, because omitting that could drop a Deny statement.
	c.out = account{ID: c.account, Mirrored: true, AWSManaged: []entity{{Name: "AWSDenyAll", Document: denyAll}}}
	c.policies, c.names = map[string]string{}, map[string]bool{}
	if c.account == sigv4.DevelopmentAccount { // add an administrator, since the root user cannot assume roles
		c.names["user "+AdminUser] = true
		c.out.Users = []entity{{
			Name:     AdminUser,
			Policies: []string{administratorARN},
			Keys:     []accessKey{{ID: AdminAccessKey, Secret: AdminSecret}, {ID: oldAdminKey, Secret: oldAdminSecret}},
		}}
	}
	c.convertPolicies(in.Policies)
	groups := map[string]bool{}
	for _, g := range in.Groups {
		e := baseEntity(g)
		e.Path = "" // the identity file has no paths for groups
		if c.accept("group", e, account{Groups: []entity{e}}) {
			c.out.Groups = append(c.out.Groups, c.attach(e, g))
			groups[e.Name] = true
		}
	}
	for _, r := range in.Roles {
		e := baseEntity(r)
		e.ID = uniqueID("AROA", r.RoleID) // IAM's prefix for role IDs
		e.TrustPolicy = decodeDocument(r.TrustPolicy)
		e.MaxSeconds = r.MaxSessionDuration
		if c.accept("role", e, account{Roles: []entity{e}}) {
			c.out.Roles = append(c.out.Roles, c.attach(e, r))
		}
	}
	c.convertUsers(in.Users, groups)
	return c.out, nil
}

// convertPolicies converts the customer managed policies. Unlike IAM, moto allows two policies whose
// names differ only in path or case. The later one gets a suffix, so that it cannot displace the other.
func (c *converter) convertPolicies(policies []iamPolicy) {
	slices.SortFunc(policies, func(a, b iamPolicy) int {
		return cmp.Or(cmp.Compare(a.CreateDate, b.CreateDate), cmp.Compare(a.ARN, b.ARN))
	})
	for _, p := range policies {
		if isAWSManaged(p.ARN) {
			continue
		}
		var e entity
		e.Path, e.Name = splitARN(p.ARN)
		for n := 2; c.names["policy "+strings.ToLower(e.Name)]; n++ {
			_, name := splitARN(p.ARN)
			e.Name = fmt.Sprintf("%.120s.%d", name, n)
		}
		for _, v := range p.Versions {
			if v.IsDefaultVersion {
				e.Document = decodeDocument(v.Document)
			}
		}
		if c.accept("policy", e, account{Policies: []entity{e}}) {
			c.out.Policies = append(c.out.Policies, e)
			c.policies[p.ARN] = e.Name
		}
	}
}

// convertUsers adds the backend emulator's valid IAM users to c.out, the account for Meridian's identity file.
// Each keeps those of its access keys that are active and have a known secret. groups holds the names of the
// converted groups.
func (c *converter) convertUsers(users []iamEntity, groups map[string]bool) {
	for _, u := range users {
		e := baseEntity(u)
		e.ID = uniqueID("AIDA", u.UserID) // IAM's prefix for user IDs
		for _, k := range c.keys[u.UserID] {
			k.Secret = c.secrets[k.ID]
			if k.Secret == "" {
				c.warn("access key %s of user %s is rejected, because it was not created through Meridian's endpoint "+
					"and its secret is unknown", k.ID, e.Name)
			} else if k.Status == "Active" {
				e.Keys = append(e.Keys, k)
			}
		}
		alone := account{Users: []entity{e}} // validated on its own, so that an invalid user spoils no others
		if !c.accept("user", e, alone) {
			continue
		}
		e = c.attach(e, u) // adds its managed policies and permissions boundary
		e.Groups = u.Groups
		inSkippedGroup := slices.ContainsFunc(e.Groups, func(g string) bool { return !groups[g] })
		if inSkippedGroup || len(e.Groups) > maxGroups { // omitting a group could drop a Deny statement
			c.warn("user %s is denied everything, because it is in a skipped group or in more than %d groups",
				e.Name, maxGroups)
			e.Groups, e.Policies = nil, []string{denyAllARN}
		}
		c.out.Users = append(c.out.Users, e)
	}
	c.out.Revoked = c.revokedKeys(users)
}

// revokedKeys returns the sorted IDs of the known access keys that no converted user has, up to the identity
// file's limit. A key is known if its secret was recorded, or if the backend lists it for one of users.
func (c *converter) revokedKeys(users []iamEntity) []string {
	revoked := map[string]bool{}
	for id := range c.secrets {
		revoked[id] = true
	}
	for _, u := range users {
		for _, k := range c.keys[u.UserID] {
			revoked[k.ID] = true
		}
	}
	for _, u := range c.out.Users {
		for _, k := range u.Keys {
			delete(revoked, k.ID)
		}
	}
	ids := slices.Sorted(maps.Keys(revoked))
	return ids[:min(len(ids), maxRevoked)]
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
		reference := c.policyReference(arn)
		if reference == "" {
			c.warn("%s is denied everything, because its policy %s is unavailable or was skipped", e.Name, arn)
			reference = denyAllARN
		}
		e.Policies = append(e.Policies, reference)
	}
	if len(e.Policies) > maxAttached {
		c.warn("%s is denied everything, because it has more than %d managed policies", e.Name, maxAttached)
		e.Policies = []string{denyAllARN}
	}
	if in.Boundary != "" {
		e.Boundary = c.policyReference(in.Boundary)
		if e.Boundary == "" {
			c.warn("%s is denied everything, because the text of its permissions boundary %s is unavailable",
				e.Name, in.Boundary)
			e.Boundary = denyAllARN
		}
	}
	return e
}

// policyReference returns how the identity file refers to a managed policy, or "" if the policy is
// unusable. It adds an AWS managed policy to the account on first use. Those have a namespace of their
// own and are referred to by ARN, so no name that a user chooses can hide one.
func (c *converter) policyReference(arn string) string {
	if isBuiltIn(arn) {
		return arn
	}
	if _, seen := c.policies[arn]; !seen && c.awsManaged[arn] != "" {
		c.policies[arn] = ""
		e := entity{Document: c.awsManaged[arn]}
		e.Path, e.Name = splitARN(arn)
		if c.accept("AWS managed policy", e, account{AWSManaged: []entity{e}}) {
			c.out.AWSManaged = append(c.out.AWSManaged, e)
			c.policies[arn] = arn
		}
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

func isAWSManaged(arn string) bool { return arnField(arn, arnAccount) == "aws" }

// isBuiltIn reports whether arn names an AWS managed policy that every mirrored account has.
func isBuiltIn(arn string) bool {
	resource := arnField(arn, arnResource)
	return isAWSManaged(arn) && (resource == "policy/AdministratorAccess" || resource == "policy/AWSDenyAll")
}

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
