package identity

import (
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// check records an error for each reference to an undefined organizational unit, policy, group or
// account, and for cycles of role trust. It runs after the whole identity file has been read, because a
// name may be used before its definition.
func (r *reader) check() {
	d := r.d
	r.checkOrganization()
	for _, id := range slices.Sorted(maps.Keys(d.accounts)) {
		a := d.accounts[id]
		if a.unit != "" && d.units[a.unit] == nil {
			r.FailAt(a.line, "unknown organizational unit %.128q%s", a.unit, knownNames(d.units))
		}
		r.checkSCPs(a.line, a.scps)
		for _, g := range a.groups {
			r.checkPolicies(a, g.line, g.managed)
		}
		for _, u := range a.users {
			r.checkPolicies(a, u.line, u.managed)
			r.checkBoundary(a, u.line, u.boundary)
			for _, name := range u.groups {
				if a.groups[strings.ToLower(name)] == nil {
					r.FailAt(u.line, "account %s has no group %.128q%s", a.id, name, knownNames(a.groups))
				}
			}
		}
		for _, x := range a.roles {
			r.checkPolicies(a, x.line, x.managed)
			r.checkBoundary(a, x.line, x.boundary)
		}
	}
	for _, s := range d.services {
		if s.account != "" && d.accounts[s.account] == nil {
			r.FailAt(s.line, "unknown account %.20q%s", s.account, knownNames(d.accounts))
		}
	}
	r.checkCycles()
}

func (r *reader) checkOrganization() {
	d := r.d
	if d.management != "" && d.accounts[d.management] == nil {
		r.FailAt(1, "managementAccount refers to unknown account %.20q%s", d.management, knownNames(d.accounts))
	}
	r.checkSCPs(1, d.rootSCPs)
	for _, u := range d.units {
		r.checkSCPs(u.line, u.policies)
		depth := 1
		for ancestor := u; ancestor.parent != ""; ancestor = d.units[ancestor.parent] {
			if d.units[ancestor.parent] == nil {
				r.FailAt(ancestor.line, "unknown organizational unit %.128q%s", ancestor.parent, knownNames(d.units))
				break
			}
			depth++
			if depth > maxDepth {
				r.FailAt(u.line, "organizational unit %s is nested more than %d levels deep or is its own ancestor",
					u.name, maxDepth)
				break
			}
		}
	}
}

func (r *reader) checkSCPs(line int, names []string) {
	for _, n := range names {
		if r.d.scps[n] == nil {
			r.FailAt(line, "unknown service control policy %.128q%s", n, knownNames(r.d.scps))
		}
	}
}

func (r *reader) checkPolicies(a *account, line int, names []string) {
	for _, n := range names {
		if n != administrator && a.policy(n) == nil { // skip the built-in policy, which each lookup would parse
			r.FailAt(line, "account %s has no policy %.128q%s", a.id, n, knownNames(a.managed))
		}
	}
}

func (r *reader) checkBoundary(a *account, line int, name string) {
	if name != "" {
		r.checkPolicies(a, line, []string{name})
	}
}

// knownNames returns an error message suffix that lists the valid names, or "" if there are none or
// too many.
func knownNames[T any](have map[string]T) string {
	if len(have) == 0 || len(have) > 12 {
		return ""
	}
	return "; valid names: " + strings.Join(slices.Sorted(maps.Keys(have)), ", ")
}

// checkCycles rejects cycles of role trust, which would let a caller renew its session forever by
// assuming the roles in turn.
func (r *reader) checkCycles() {
	trusts := map[string][]string{} // maps each role to the roles in its trust policy
	lines := map[string]int{}
	for _, a := range r.d.accounts {
		if a.mirrored { // IAM accepts cycles; AssumeRole still rejects a chain that repeats a role
			continue
		}
		for _, x := range a.roles {
			key := roleKey(a.id, x.name)
			lines[key] = x.line
			trusts[key] = trustedRoles(x.trust.Document)
		}
	}
	search := cycleSearch{trusts: trusts, visited: map[string]bool{}, onPath: map[string]int{}}
	for _, start := range slices.Sorted(maps.Keys(trusts)) {
		if cycle := search.from(start); cycle != nil {
			r.FailAt(lines[cycle[0]], "role trust policies form a cycle: %s; remove one of these trust relationships",
				strings.Join(cycle, " trusts "))
		}
	}
}

// cycleSearch is a depth-first search for cycles in the trust graph. It visits each role once.
type cycleSearch struct {
	trusts  map[string][]string
	visited map[string]bool
	path    []string
	onPath  map[string]int // index in path
}

// from returns a trust cycle that is reachable from role and not yet reported, or nil.
func (s *cycleSearch) from(role string) []string {
	if i, ok := s.onPath[role]; ok {
		return append(slices.Clone(s.path[i:]), role)
	}
	if s.visited[role] {
		return nil
	}
	s.visited[role], s.onPath[role] = true, len(s.path)
	s.path = append(s.path, role)
	defer func() {
		s.path = s.path[:len(s.path)-1]
		delete(s.onPath, role)
	}()
	for _, next := range s.trusts[role] {
		if cycle := s.from(next); cycle != nil {
			return cycle
		}
	}
	return nil
}

// roleKey returns a canonical role identifier. Unlike an ARN, it omits the partition and path.
func roleKey(account, name string) string { return account + "/" + strings.ToLower(name) }

// trustedRoles returns the roles that a trust policy allows, by role ARN or session ARN.
func trustedRoles(doc *policy.Document) []string {
	var roles []string
	if doc == nil {
		return nil
	}
	for _, s := range doc.Statements {
		for _, p := range s.Principals {
			if s.Deny || p.Type != "AWS" {
				continue
			}
			who, err := arn.ParsePrincipal(p.Name)
			if err != nil {
				continue
			}
			kind, name, _ := strings.Cut(who.Resource, "/")
			switch kind {
			case "role":
				roles = append(roles, roleKey(who.Account, withoutPath(name)))
			case "assumed-role":
				name, _, _ = strings.Cut(name, "/")
				roles = append(roles, roleKey(who.Account, name))
			}
		}
	}
	return roles
}
