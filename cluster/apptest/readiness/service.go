package readiness

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region"
)

// This file translates the request of an AWS service into the one that it would send in the target Region, where it
// has another name and works on other resources.

// serviceName returns the part of a service principal before its domain, such as logs or logs.us-east-1.
func serviceName(principal string) (name string, ok bool) {
	name, ok = strings.CutSuffix(strings.TrimSuffix(principal, ".cn"), ".amazonaws.com")
	return name, ok && !strings.Contains(name, ":")
}

// otherSpelling adds the Region to a service principal that lacks it, and removes it from one that has it.
// CloudTrail can record logs.amazonaws.com for a request that a policy allows to logs.us-east-1.amazonaws.com.
func otherSpelling(service, region string) string {
	if strings.Contains(service, "."+region+".") {
		return strings.Replace(service, "."+region+".", ".", 1)
	}
	return strings.Replace(service, ".amazonaws.", "."+region+".amazonaws.", 1)
}

// names reports whether the key's policy or one of its grants has exactly this principal. k may be nil.
func (k *regionalKey) names(service string) bool {
	if k == nil {
		return false
	}
	inStatement := func(s policy.Statement) bool {
		return slices.ContainsFunc(s.Principals, func(p policy.PrincipalRef) bool { return p.Name == service })
	}
	inGrant := func(g kmsapi.GrantListEntry) bool { return grantee(g) == service }
	return slices.ContainsFunc(k.statementsFor(everyone), inStatement) || slices.ContainsFunc(k.GrantList, inGrant)
}

// principalInSource returns a use's caller. For a service, that is the spelling by which the key knows it.
func (c *check) principalInSource(u *Use) string {
	recorded := u.request.Principal
	if _, isService := serviceName(recorded); !isService {
		return recorded
	}
	k, other := c.source.find(u.key), otherSpelling(recorded, c.Source)
	if !k.names(recorded) && k.names(other) {
		return other
	}
	return recorded
}

// moveService replaces the source Region in a service principal.
func (c *check) moveService(principal string) string {
	return strings.Replace(principal, "."+c.Source+".amazonaws.", "."+c.Target+".amazonaws.", 1)
}

// moveARN replaces the Region in a value that is an ARN.
func moveARN(value, from, to string) string {
	if fields := strings.SplitN(value, ":", 5); len(fields) == 5 && fields[0] == "arn" && fields[3] == from {
		return strings.Replace(value, ":"+from+":", ":"+to+":", 1)
	}
	return value
}

var (
	// lostResource matches the encryption context keys whose resource cannot have the same name in another
	// Region: a bucket, or anything with a generated ID, as in aws:ebs:id and aws:rds:db-id.
	lostResource = regexp.MustCompile(`^aws:(s3:arn|.*[:-]id)$`)
	// resourceName matches such a resource up to an S3 object's key. Its group is the part that all names share.
	resourceName = regexp.MustCompile(`^(arn:[^:]*:s3:::|[a-z]+-)?[^/]*`)
)

// moveValue returns the value that a pair of a service's encryption context would have in the target Region. The
// name of a lost resource becomes a placeholder that only a wildcard matches.
func (c *check) moveValue(name, value string) string {
	if lostResource.MatchString(name) {
		return resourceName.ReplaceAllString(value, "${1}\uFFFD")
	}
	return moveARN(value, c.Source, c.Target)
}

func (c *check) moveContext(context map[string]string) map[string]string {
	moved := maps.Clone(context)
	for name, value := range context {
		moved[name] = c.moveValue(name, value)
	}
	return moved
}

// moveRequest changes r, the request of a use, to name the services and resources of the target Region.
func (c *check) moveRequest(r *region.RecordedRequest, u *Use) {
	r.Principal = c.moveService(r.Principal)
	if r.NewGrant != nil {
		r.NewGrant = c.moveGrant(*r.NewGrant, u.viaService)
	}
	if !u.viaService {
		return
	}
	r.Context = c.moveContext(u.Context)
	r.Facts = maps.Clone(r.Facts)
	for name, value := range r.Context {
		needsName := func(condition policy.Condition) bool { return !ignoresName(condition, value) }
		if lostResource.MatchString(name) && slices.ContainsFunc(c.testsInTarget(u, contextKey+name), needsName) {
			r.Facts[contextKey+strings.ToLower(name)] = "" // unknown
		}
	}
}

// ignoresName reports whether a test has the same result for every resource that a placeholder stands for.
func ignoresName(c policy.Condition, placeholder string) bool {
	hasWildcards := strings.Contains(c.Operator, "Like") || strings.Contains(c.Operator, "Arn")
	if !hasWildcards || hasVariable(c.Values) {
		return c.Operator == "Null"
	}
	namesBucket := func(pattern string) bool { return !strings.Contains(pattern, ":::*/") }
	return matches(c.Values, placeholder) || !slices.ContainsFunc(c.Values, namesBucket)
}

func (c *check) moveGrant(r kmsapi.CreateGrantRequest, forService bool) *kmsapi.CreateGrantRequest {
	move := func(principal *string) *string {
		if principal == nil {
			return nil
		}
		return new(c.moveService(*principal))
	}
	r.GranteePrincipal = move(r.GranteePrincipal)
	r.GranteeServicePrincipal = move(r.GranteeServicePrincipal)
	r.RetiringPrincipal = move(r.RetiringPrincipal)
	r.RetiringServicePrincipal = move(r.RetiringServicePrincipal)
	if old := r.Constraints; old != nil && forService {
		r.Constraints = &kmsapi.GrantConstraints{
			EncryptionContextEquals: c.moveContext(old.EncryptionContextEquals),
			EncryptionContextSubset: c.moveContext(old.EncryptionContextSubset),
			SourceArn:               new(moveARN(text(old.SourceArn), c.Source, c.Target)),
		}
	}
	return &r
}

// constrainedPairs returns the encryption context in a grant's constraints, which may be nil.
func constrainedPairs(c *kmsapi.GrantConstraints) map[string]string {
	c = cmp.Or(c, new(kmsapi.GrantConstraints))
	pairs := map[string]string{}
	maps.Copy(pairs, c.EncryptionContextSubset)
	maps.Copy(pairs, c.EncryptionContextEquals)
	return pairs
}

// namesLostResource reports whether a grant is limited to a resource of the kind that the use has lost.
func (u *Use) namesLostResource(g kmsapi.GrantListEntry) bool {
	for name := range constrainedPairs(g.Constraints) {
		if u.viaService && lostResource.MatchString(name) && u.Context[name] != "" {
			return true
		}
	}
	return false
}

// lackingServiceFact names an unknown fact about a service's request with which the target Region might allow what
// it has denied, or returns "". Predictions report only the facts that conditions test.
func (d *diagnosis) lackingServiceFact() string {
	if !d.viaService || d.replica == nil || d.inTarget.Allowed || d.inTarget.Reason == "explicit-deny" {
		return ""
	}
	caller := d.moveService(d.principalInSource(d.Use))
	_, isService := serviceName(caller)
	if other := otherSpelling(caller, d.Target); isService && d.replica.names(other) && !d.replica.names(caller) {
		return "whether the service also acts as " + other
	}
	for _, g := range d.replica.GrantList {
		hasOperation := slices.Contains(g.Operations, kmsapi.GrantOperation(d.request.Permission))
		if !hasOperation || !parsePrincipal(grantee(g)).overlaps(parsePrincipal(caller)) {
			continue
		}
		namesSource := isService && g.Constraints != nil && g.Constraints.SourceArn != nil
		if namesSource || d.namesLostResource(g) {
			return "the name of the service's resource in " + d.Target
		}
	}
	return ""
}
