package readiness

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file finds the policy statements that can concern a set of callers. In doubt, it includes a statement.

// A principal is a set of callers. An empty field matches any value, so the zero value is everyone.
type principal struct {
	account   string // or services
	name      string // such as role/app, in lower case and without a path; or a service's name without its Region
	delegated bool   // a policy names the account, which admits only the callers that IAM allows
}

const (
	services = "services" // the account of all service principals
	rootUser = "root"     // the name of an account's root user
)

// parsePrincipal parses the principal of a policy, a grant or a request.
func parsePrincipal(text string) principal {
	if name, isService := serviceName(text); isService {
		label, _, _ := strings.Cut(name, ".")
		return principal{account: services, name: label}
	}
	if arn.ValidAccount(text) {
		return principal{account: text, delegated: true}
	}
	p, err := arn.ParsePrincipal(text)
	if err != nil {
		return principal{}
	}
	switch kind, rest, _ := strings.Cut(strings.ToLower(p.Resource), "/"); kind {
	case "user", "role":
		return principal{account: p.Account, name: kind + "/" + path.Base(rest)}
	case "assumed-role":
		return principal{account: p.Account, name: "role/" + path.Dir(rest)}
	default: // the root user, or a federated user, which any user of the account can create
		return principal{account: p.Account, delegated: kind == "root"}
	}
}

func (p principal) overlaps(other principal) bool {
	compatible := func(a, b string) bool { return a == "" || b == "" || a == b }
	return compatible(p.account, other.account) && compatible(p.name, other.name)
}

// A principalSet is a union of principals, such as the callers whom a fix can affect.
type principalSet []principal

var everyone = principalSet{{}}

func (s principalSet) overlaps(p principal) bool { return slices.ContainsFunc(s, p.overlaps) }

// principalSetOf returns the callers to whom a statement of a key policy can apply.
func principalSetOf(s policy.Statement) (a principalSet) {
	for _, p := range s.Principals {
		a = append(a, parsePrincipal(p.Name))
	}
	if a != nil && !slices.Contains(a, principal{}) {
		return a
	}
	for _, c := range s.Conditions {
		namesAccounts := strings.EqualFold(c.Key, "kms:CallerAccount") ||
			strings.EqualFold(c.Key, "aws:PrincipalAccount")
		if !namesAccounts || c.Operator != "StringEquals" || hasVariable(c.Values) {
			continue
		}
		accounts := principalSet{{account: services}} // a service can act for an account
		for _, id := range c.Values {
			accounts = append(accounts, principal{account: id})
		}
		return accounts
	}
	return everyone
}

// statementsFor returns the statements of the key policy that can apply to one of the callers.
func (k *regionalKey) statementsFor(callers principalSet) (list []policy.Statement) {
	doc, _ := policy.Parse(k.Policy)
	for _, s := range cmp.Or(doc, new(policy.Document)).Statements {
		if slices.ContainsFunc(principalSetOf(s), callers.overlaps) {
			list = append(list, s)
		}
	}
	return list
}

// admitted returns the callers whom a key's policy, its grants or AWS RAM can allow.
func (c *check) admitted(k *regionalKey) (a principalSet) {
	for _, s := range k.statementsFor(everyone) {
		if !s.Deny {
			a = append(a, principalSetOf(s)...)
		}
	}
	for _, g := range k.GrantList {
		a = append(a, parsePrincipal(grantee(g)))
	}
	for _, p := range c.iam {
		if p.shared {
			a = append(a, principal{account: p.governs[0].account, delegated: true})
		}
	}
	return a
}

// An iamPolicy is the part of an [identity.Attachment] that concerns KMS.
type iamPolicy struct {
	statements    []policy.Statement
	governs       principalSet
	limit, shared bool
}

func newIAMPolicy(a identity.Attachment) iamPolicy {
	p := iamPolicy{limit: a.Limit, shared: a.Shared}
	for _, s := range a.Statements {
		if len(permissionsOf(s)) > 0 {
			p.statements = append(p.statements, s)
		}
	}
	for _, name := range a.Principals {
		caller := parsePrincipal(name)
		p.governs = append(p.governs, principal{account: caller.account, name: cmp.Or(caller.name, rootUser)})
	}
	return p
}

// iamStatementsFor returns the statements of the IAM policies of those callers that can get access to key.
func (c *check) iamStatementsFor(callers principalSet, key arn.Key) (list []policy.Statement) {
	allowedByIAM := map[principal]bool{}
	for _, p := range c.iam {
		allows := func(s policy.Statement) bool { return !s.Deny && mayApply(s, key) }
		if !p.limit && slices.ContainsFunc(p.statements, allows) {
			for _, caller := range p.governs {
				allowedByIAM[caller] = true
			}
		}
	}
	canGetAccess := func(caller principal) bool {
		return slices.ContainsFunc(callers, func(named principal) bool {
			needsIAM := named.delegated && caller.name != rootUser
			return named.overlaps(caller) && (!needsIAM || allowedByIAM[caller])
		})
	}
	for _, p := range c.iam {
		if slices.ContainsFunc(p.governs, canGetAccess) {
			list = append(list, p.statements...)
		}
	}
	return list
}

// mayApply reports whether a statement can apply to a key, given only the key's ARN and Region.
func mayApply(s policy.Statement, key arn.Key) bool {
	for _, c := range s.Conditions {
		if !strings.EqualFold(c.Key, "aws:RequestedRegion") || hasVariable(c.Values) {
			continue
		}
		listed := slices.Contains(c.Values, key.Region)
		if (c.Operator == "StringEquals" && !listed) || (c.Operator == "StringNotEquals" && listed) {
			return false
		}
	}
	return s.Resources == nil || hasVariable(s.Resources) || matches(s.Resources, key.String())
}

func hasVariable(values []string) bool {
	return slices.ContainsFunc(values, policyVariable.MatchString)
}

// testsOf returns the conditions and resources of statements.
func testsOf(statements []policy.Statement) []policy.Condition {
	return (&policy.Document{Statements: statements}).Conditions()
}

// testsInTarget returns the tests that a use can meet in the target Region and that read a condition key, either
// directly or as a policy variable.
func (c *check) testsInTarget(u *Use, key string) []policy.Condition {
	replica := c.target.find(u.key)
	if _, tested := c.classes.Class(key, ""); !tested || replica == nil {
		return nil
	}
	caller := principalSet{parsePrincipal(u.request.Principal)}
	statements := slices.Concat(replica.statementsFor(caller), c.iamStatementsFor(caller, replica.key))
	statements = slices.DeleteFunc(statements, func(s policy.Statement) bool {
		return !mayApply(s, replica.key) || !covers(s, u.request.Permission)
	})
	return slices.DeleteFunc(testsOf(statements), func(condition policy.Condition) bool {
		asVariable := strings.Contains(strings.ToLower(jsonText(condition.Values)), "${"+strings.ToLower(key))
		return !strings.EqualFold(condition.Key, key) && !asVariable
	})
}
