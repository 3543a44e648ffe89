package identity

import (
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// check holds what is in the file against each other.
func (r *reader) check() {
	d := r.d
	r.checkOrganization()
	for _, id := range slices.Sorted(maps.Keys(d.accounts)) {
		a := d.accounts[id]
		if a.unit != "" && d.units[a.unit] == nil {
			r.FailAt(a.line, "there is no unit %.128q%s", a.unit, among(d.units))
		}
		r.checkControls(a.line, a.controls)
		for _, g := range a.groups {
			r.checkPolicies(a, g.line, g.managed)
		}
		for _, u := range a.users {
			r.checkPolicies(a, u.line, u.managed)
			r.checkBoundary(a, u.line, u.boundary)
			for _, name := range u.groups {
				if a.groups[strings.ToLower(name)] == nil {
					r.FailAt(u.line, "account %s has no group %.128q%s", a.id, name, among(a.groups))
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
			r.FailAt(s.line, "there is no account %.20q%s", s.account, among(d.accounts))
		}
	}
	r.checkCycles()
}

func (r *reader) checkOrganization() {
	d := r.d
	if d.management != "" && d.accounts[d.management] == nil {
		r.FailAt(1, "there is no account %.20q, which managementAccount names%s", d.management, among(d.accounts))
	}
	r.checkControls(1, d.rootControls)
	for _, u := range d.units {
		r.checkControls(u.line, u.policies)
		depth := 1
		for above := u; above.parent != ""; above = d.units[above.parent] {
			if d.units[above.parent] == nil {
				r.FailAt(above.line, "there is no unit %.128q%s", above.parent, among(d.units))
				break
			}
			if depth++; depth > maxDepth {
				r.FailAt(u.line, "unit %s is deeper than %d units, or within itself", u.name, maxDepth)
				break
			}
		}
	}
}

func (r *reader) checkControls(line int, names []string) {
	for _, n := range names {
		if r.d.controls[n] == nil {
			r.FailAt(line, "there is no service control policy %.128q%s", n, among(r.d.controls))
		}
	}
}

func (r *reader) checkPolicies(a *account, line int, names []string) {
	for _, n := range names {
		if n != administrator && a.policy(n) == nil { // looking up the built-in policy parses it
			r.FailAt(line, "account %s has no policy %.128q%s", a.id, n, among(a.managed))
		}
	}
}

func (r *reader) checkBoundary(a *account, line int, name string) {
	if name != "" {
		r.checkPolicies(a, line, []string{name})
	}
}

// among lists what there is instead, if it is not too much.
func among[T any](have map[string]T) string {
	if len(have) == 0 || len(have) > 12 {
		return ""
	}
	return "; there is " + strings.Join(slices.Sorted(maps.Keys(have)), ", ")
}

// checkCycles refuses roles that trust each other in a circle: a caller could assume them in turn for ever, and each
// step renews the session.
func (r *reader) checkCycles() {
	trusts := map[string][]string{} // role → the roles that it names as trusted
	lines := map[string]int{}
	for _, a := range r.d.accounts {
		for _, x := range a.roles {
			key := roleKey(a.id, x.name)
			lines[key] = x.line
			trusts[key] = trustedRoles(x.trust.Document)
		}
	}
	search := cycleSearch{trusts: trusts, visited: map[string]bool{}, onPath: map[string]int{}}
	for _, start := range slices.Sorted(maps.Keys(trusts)) {
		if cycle := search.from(start); cycle != nil {
			r.FailAt(lines[cycle[0]], "roles trust each other in a circle: %s; let one of them trust no role of the circle", strings.Join(cycle, " trusts "))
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

// from returns a cycle that is reachable from a role and was not returned before, or nil.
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

// roleKey names a role in chains and circles: ARNs differ by partition and path.
func roleKey(account, name string) string { return account + "/" + strings.ToLower(name) }

// trustedRoles are the roles that a trust policy names, or sessions of which.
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
				roles = append(roles, roleKey(who.Account, name[strings.LastIndexByte(name, '/')+1:]))
			case "assumed-role":
				name, _, _ = strings.Cut(name, "/")
				roles = append(roles, roleKey(who.Account, name))
			}
		}
	}
	return roles
}
