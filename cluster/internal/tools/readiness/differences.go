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
	if replica == nil {
		return []string{"no replica in " + c.ReadyIn}
	}
	regions := map[string][]string{} // by property
	for _, k := range []*regionalKey{key, replica} {
		for _, property := range append([]string{k.State}, k.Aliases...) {
			addToSet(regions, property, k.key.Region)
		}
		for _, tag := range k.Tags {
			addToSet(regions, "tag "+tag, k.key.Region)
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
	if !maps.Equal(effects(key.Policy, c.Region, c.ReadyIn), effects(replica.Policy, c.ReadyIn, c.Region)) {
		list = append(list, "the key policies differ")
	}
	return list
}

// effects reduces a key policy in the Region home to one entry for each effect, principal and action, so that
// order, Sids, grouping and wildcards do not matter. It drops the values that name the Region away.
func effects(text, home, away string) map[string]bool {
	local := func(values []string) (kept []string) {
		for _, v := range values {
			if v = jsonText(v); moveRegion(v, away, "") == v {
				kept = append(kept, moveRegion(v, home, "HOME"))
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(kept)))
	}
	permissions := []string{"ReEncryptFrom", "ReEncryptTo"}
	for op := range kmsapi.Operations() {
		permissions = append(permissions, op.Name)
	}
	set := map[string]bool{}
	doc, _ := policy.Parse(text)
	for _, s := range cmp.Or(doc, new(policy.Document)).Statements {
		var scope []string
		for _, c := range s.Conditions {
			scope = append(scope, fmt.Sprint(c.Operator, strings.ToLower(c.Key), local(c.Values)))
		}
		slices.Sort(scope)
		if len(s.Resources) > 0 && len(local(s.Resources)) == 0 { // only the other Region's key
			continue
		}
		for _, permission := range permissions {
			covers := func(pattern string) bool {
				matched, _ := path.Match(strings.ToLower(pattern), strings.ToLower("kms:"+permission))
				return matched
			}
			if slices.ContainsFunc(slices.Concat(s.Actions, s.NotActions), covers) == (s.NotActions != nil) {
				continue
			}
			for _, p := range slices.Concat(s.Principals, s.NotPrincipals) {
				p.Name = strings.TrimPrefix(strings.TrimSuffix(p.Name, ":root"), "arn:"+arn.PartitionOf(home)+":iam::")
				set[fmt.Sprint(s.Deny, s.NotPrincipals != nil, p, permission, scope, local(s.NotResources))] = true
			}
		}
	}
	return set
}

// moveRegion replaces a Region's name in JSON text: in KMS ARNs, in service hosts, and as a whole value.
func moveRegion(text, from, to string) string {
	return strings.NewReplacer(":kms:"+from+":", ":kms:"+to+":", "."+from+".amazonaws", "."+to+".amazonaws",
		`"`+from+`"`, `"`+to+`"`).Replace(text)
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
	return *cmp.Or(g.GranteePrincipal, g.GranteeServicePrincipal)
}
