package policy

import (
	"cmp"
	"fmt"
	"strings"
)

// MaxNearMisses is the maximum number of near misses that Explain returns.
const MaxNearMisses = 32

// Explain returns the same decision as Evaluate, plus the conditions that decided and the near misses:
// statements that failed on exactly one element, and the caller's grants that do not cover the request.
func Explain(r *Request, p *Policies) Decision {
	x := &explanation{Decision: Evaluate(r, p), e: newEvaluation(r, p)}
	for i, level := range p.Service {
		x.read(LayerService, i+1, level)
	}
	if !x.e.ignoresKeyPolicy() {
		x.e.inResourcePolicy = true
		x.read(LayerResource, 0, []Attached{{Document: p.Resource}, {Name: SharedName, Document: p.Shared}})
		x.e.inResourcePolicy = false
	}
	x.read(LayerIdentity, 0, p.Identity)
	if p.Boundary != nil {
		x.read(LayerBoundary, 0, []Attached{*p.Boundary})
	}
	x.read(LayerSession, 0, p.Session)
	x.grants()
	return x.Decision
}

// explanation adds the reasons to a decision.
type explanation struct {
	Decision
	e *evaluation
}

func (x *explanation) add(n NearMiss) {
	if len(x.NearMisses) < MaxNearMisses {
		x.NearMisses = append(x.NearMisses, n)
	}
}

func (x *explanation) read(l Layer, level int, list []Attached) {
	for _, a := range list {
		if a.Document == nil {
			continue
		}
		for i := range a.rules {
			parts, failed := a.rules[i].failures(x.e, &a.Statements[i])
			w := a.location(l, a.Name, i)
			w.Level = level
			x.noteTraps(&a.rules[i], &a.Statements[i], w)
			switch {
			case parts == 1:
				x.add(NearMiss{Location: w, Deny: a.rules[i].deny, Failed: failed})
			case parts == 0 && w == x.By:
				if r := &a.rules[i]; r.deny && r.notPrincipals && exempts(r.principals, x.e.Principal) {
					const reason = "NotPrincipal exempts no caller that has a permissions boundary"
					x.Conditions = append(x.Conditions, reason)
				}
				for j, c := range a.Statements[i].Conditions {
					x.Conditions = append(x.Conditions, a.rules[i].conditions[j].describe(x.e, &c))
				}
			}
		}
	}
}

// noteTraps records the warnings and unsupported condition keys of a statement about the request's action
// and caller. It skips keys to which the request gives a value, as a simulated request can.
func (x *explanation) noteTraps(r *rule, s *Statement, w Location) {
	otherPrincipal := len(r.principals) > 0 && r.matchPrincipal(x.e) == matchNone
	if otherPrincipal || !r.coversAction(x.e) {
		return
	}
	x.Warnings = r.appendWarnings(x.Warnings, w)
	var buf [1]string
	for _, key := range s.unsupportedKeys() {
		lower := strings.ToLower(key)
		setBySTS := infoOf(lower).typ != ""
		if !setBySTS && len(x.e.lookup(lower, &buf)) == 0 {
			x.Unsupported = appendKey(x.Unsupported, key)
		}
	}
}

// failures explains why a policy statement does not apply to the request. r is the compiled form of s, whose text
// the descriptions quote. It returns the number of elements that do not match (Action, Resource, Principal and
// Condition), and a description of each. Every failed condition has a description, but together they count once.
func (r *rule) failures(e *evaluation, s *Statement) (elements int, failed []string) {
	if !r.coversAction(e) {
		elements++
		failed = append(failed, fmt.Sprintf("the action %s is not among %s", e.Action, listed(s.Actions, s.NotActions)))
	}
	if !r.coversResource(e) {
		elements++
		resources := listed(s.Resources, s.NotResources)
		failed = append(failed, fmt.Sprintf("the resource %s is not among %s", e.Resource.ARN, resources))
	}
	if len(r.principals) > 0 && r.matchPrincipal(e) == matchNone {
		elements++
		principals := listed(nameAll(s.Principals), nameAll(s.NotPrincipals))
		hint := r.recreatedHint(e.Principal) // if the statement names a deleted principal with the same ARN
		failed = append(failed, fmt.Sprintf("the principal %s is not among %s%s", e.Principal.ARN, principals, hint))
	}
	conditionsMet := true
	for i := range r.conditions {
		if !r.conditions[i].holds(e, r.deny) {
			conditionsMet = false
			failed = append(failed, r.conditions[i].describe(e, &s.Conditions[i]))
		}
	}
	if !conditionsMet {
		elements++
	}
	return elements, failed
}

// recreatedHint returns a message suffix if the statement refers to a deleted principal that had
// the caller's ARN, and "" otherwise.
func (r *rule) recreatedHint(p *Principal) string {
	for _, w := range r.principals {
		if w.form == formARN && !p.MatchesID(w.id) && (w.name == p.ARN || w.name == p.Role) {
			return fmt.Sprintf(": %s had unique ID %s when the policy was set, and has since been re-created",
				w.name, w.id)
		}
	}
	return ""
}

// describe returns the text of a condition, followed by the request's value.
func (t *compiledCondition) describe(e *evaluation, c *Condition) string {
	var buf [1]string
	is := "absent"
	if values := e.lookup(t.key, &buf); len(values) > 0 {
		is = quoted(values)
	} else if ActionLacksKey(e.Action, t.key) {
		is = "absent from every request for " + e.Action
	}
	return fmt.Sprintf("condition %s %s %s: it is %s", c.Operator, c.Key, cmp.Or(quoted(c.Values), "[]"), is)
}

// grants adds a near miss for each of the caller's grants that does not cover the request.
func (x *explanation) grants() {
	op, ok := strings.CutPrefix(x.e.Action, "kms:")
	if !ok || x.e.policies.Grants == nil {
		return
	}
	for _, g := range x.e.Principal.grantees() {
		for id, grant := range x.e.policies.Grants.To(g.name) {
			if len(x.NearMisses) == MaxNearMisses {
				return
			}
			if why := grant.WhyNot(op, x.e.EncryptionContext); why != "" {
				x.add(NearMiss{Location: Location{Layer: LayerGrant, Grant: id}, Failed: []string{why}})
			}
		}
	}
}

func listed(these, allBut []string) string {
	if allBut != nil {
		return "all but " + quoted(allBut)
	}
	return quoted(these)
}

func nameAll(list []PrincipalRef) []string {
	if list == nil {
		return nil
	}
	names := []string{}
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names
}

// quoted formats up to eight values as a quoted list, truncating each to 256 characters.
func quoted(values []string) string {
	const limit = 8
	var b strings.Builder
	for i, v := range values {
		if i == limit {
			fmt.Fprintf(&b, " and %d more", len(values)-limit)
			break
		}
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%.256q", v)
	}
	return b.String()
}
