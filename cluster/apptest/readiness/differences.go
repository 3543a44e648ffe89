package readiness

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// differences lists how the target Region's replica differs from a key in the source Region.
func (c *check) differences(key, replica *regionalKey) (list []string) {
	if err := c.readError(key.key); err != nil {
		return []string{err.Error()}
	}
	if replica == nil {
		return []string{"no replica in " + c.Target}
	}
	regions := map[string][]string{} // by property
	for _, k := range []*regionalKey{key, replica} {
		for _, property := range append([]string{k.State}, k.Aliases...) {
			addToSet(regions, property, k.key.Region)
		}
		for name, value := range k.tags {
			addToSet(regions, "tag "+name+"="+value, k.key.Region)
		}
		for _, g := range k.GrantList {
			addToSet(regions, "grant "+strings.Join(grantArgs(g), " "), k.key.Region)
		}
	}
	for property, in := range regions {
		if len(in) == 1 {
			list = append(list, property+" only in "+in[0])
		}
	}
	if !maps.Equal(key.effects(c.Target, everyone), replica.effects(c.Source, everyone)) {
		list = append(list, "the key policies differ")
	}
	return list
}

// effects reduces the key policy to one entry for each effect, principal and action, so that order, Sids, grouping
// and wildcards do not matter. An entry is true for a Deny. It drops the values that name the Region away,
// and the statements that cannot apply to the callers.
func (k *regionalKey) effects(away string, callers principalSet) map[string]bool {
	home := k.key.Region
	local := func(values []string) (kept []string) {
		for _, v := range values {
			if v = jsonText(v); swapRegions(v, away, "AWAY") == v {
				kept = append(kept, swapRegions(v, home, "HOME"))
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(kept)))
	}
	set := map[string]bool{}
	for _, s := range k.statementsFor(callers) {
		forClients := slices.ContainsFunc(principalSetOf(s), func(p principal) bool { return p.account != services })
		var scope []string
		for _, c := range s.Conditions {
			values := c.Values
			if !forClients {
				values = localARNs(values, home, away)
			}
			scope = append(scope, fmt.Sprint(c.Operator, strings.ToLower(c.Key), local(values)))
		}
		slices.Sort(scope)
		resources := slices.Concat(s.Resources, s.NotResources)
		if hasVariable(resources) { // the request decides whether they cover the key
			scope = append(scope, fmt.Sprint(s.NotResources != nil, local(resources)))
		} else if resources != nil && matches(resources, k.key.String()) == (s.NotResources != nil) {
			continue
		}
		for _, permission := range permissionsOf(s) {
			for _, p := range slices.Concat(s.Principals, s.NotPrincipals) {
				p.Name = strings.TrimPrefix(strings.TrimSuffix(p.Name, ":root"), "arn:"+arn.PartitionOf(home)+":iam::")
				for _, name := range local([]string{p.Name}) { // a service principal can name a Region
					set[fmt.Sprint(s.Deny, s.NotPrincipals, p.Type, name, permission, scope)] = s.Deny
				}
			}
		}
	}
	return set
}

// localARNs drops the ARNs of the Region away, and makes those of home comparable. A service names only the
// resources of its own Region, whereas a client sends the same values everywhere.
func localARNs(values []string, home, away string) (kept []string) {
	for _, v := range values {
		if moveARN(v, away, home) == v {
			kept = append(kept, moveARN(v, home, "HOME"))
		}
	}
	return kept
}

// permissionsOf returns the KMS permissions that a statement covers.
func permissionsOf(s policy.Statement) []string {
	all := []string{"ReEncryptFrom", "ReEncryptTo"}
	for op := range kmsapi.Operations() {
		all = append(all, op.Name)
	}
	return slices.DeleteFunc(all, func(permission string) bool { return !covers(s, permission) })
}

func covers(s policy.Statement, permission string) bool {
	return matches(slices.Concat(s.Actions, s.NotActions), "kms:"+permission) != (s.NotActions != nil)
}

// matches reports whether a value matches one of a policy's patterns, ignoring case.
func matches(patterns []string, value string) bool {
	plain := func(s string) string { return strings.ReplaceAll(strings.ToLower(s), "/", "\x00") } // * matches a slash
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		matched, _ := path.Match(plain(pattern), plain(value))
		return matched
	})
}

// swapRegions exchanges two Regions' names in JSON text: in KMS ARNs, in service hosts, and as a whole value.
func swapRegions(text, a, b string) string {
	var pairs []string
	for _, form := range []string{":kms:%s:", ".%s.amazonaws", `"%s"`} {
		pairs = append(pairs, fmt.Sprintf(form, a), fmt.Sprintf(form, b), fmt.Sprintf(form, b), fmt.Sprintf(form, a))
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// grantArgs returns the arguments of `aws kms create-grant` that give the same access as a grant.
func grantArgs(g kmsapi.GrantListEntry) []string {
	args := []string{"--grantee-principal", grantee(g), "--operations"}
	for _, op := range slices.Sorted(slices.Values(g.Operations)) {
		args = append(args, string(op))
	}
	if g.Constraints != nil {
		args = append(args, "--constraints", jsonText(g.Constraints))
	}
	return args
}

func grantee(g kmsapi.GrantListEntry) string {
	return text(cmp.Or(g.GranteePrincipal, g.GranteeServicePrincipal))
}

// text returns an optional string of the API, or "" if it is absent.
func text(p *string) string { return *cmp.Or(p, new("")) }
