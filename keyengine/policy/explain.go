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

func (e *explanation) add(n NearMiss) {
	if len(e.NearMisses) < MaxNearMisses {
		e.NearMisses = append(e.NearMisses, n)
	}
}

func (e *explanation) read(l Layer, level int, list []Attached) {
	for _, a := range list {
		if a.Document == nil {
			continue
		}
		for i := range a.rules {
			parts, failed := a.rules[i].failures(e.e, &a.Statements[i])
			w := a.location(l, a.Name, i)
			w.Level = level
			e.noteTraps(&a.rules[i], &a.Statements[i], w)
			switch {
			case parts == 1:
				e.add(NearMiss{Location: w, Deny: a.rules[i].deny, Failed: failed})
			case parts == 0 && w == e.By:
				if r := &a.rules[i]; r.deny && r.notPrincipals && exempts(r.principals, e.e.Principal) {
					const reason = "NotPrincipal exempts no caller that has a permissions boundary"
					e.Conditions = append(e.Conditions, reason)
				}
				for j, c := range a.Statements[i].Conditions {
					e.Conditions = append(e.Conditions, a.rules[i].conditions[j].describe(e.e, &c))
				}
			}
		}
	}
}

// noteTraps records the warnings and unsupported condition keys of a statement about the request's action
// and caller. It skips keys to which the request gives a value, as a simulated request can.
func (e *explanation) noteTraps(r *rule, s *Statement, l Location) {
	otherPrincipal := len(r.principals) > 0 && r.matchPrincipal(e.e) == matchNone
	if otherPrincipal || !r.coversAction(e.e) {
		return
	}
	e.Warnings = r.appendWarnings(e.Warnings, l)
	var buf [1]string
	for _, key := range s.unsupportedKeys() {
		lower := strings.ToLower(key)
		setBySTS := infoOf(lower).typ != ""
		if !setBySTS && len(e.e.lookup(lower, &buf)) == 0 {
			e.Unsupported = appendKey(e.Unsupported, key)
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
func (cc *compiledCondition) describe(e *evaluation, c *Condition) string {
	var buf [1]string
	is := "absent"
	if values := e.lookup(cc.key, &buf); len(values) > 0 {
		is = quoted(values)
	} else if ActionLacksKey(e.Action, cc.key) {
		is = "absent from every request for " + e.Action
	}
	return fmt.Sprintf("condition %s %s %s: it is %s", c.Operator, c.Key, cmp.Or(quoted(c.Values), "[]"), is)
}

// grants adds a near miss for each of the caller's grants that does not cover the request.
func (e *explanation) grants() {
	op, ok := strings.CutPrefix(e.e.Action, "kms:")
	if !ok || e.e.policies.Grants == nil {
		return
	}
	for _, g := range e.e.Principal.grantees() {
		for id, grant := range e.e.policies.Grants.To(g.name) {
			if len(e.NearMisses) == MaxNearMisses {
				return
			}
			if why := grant.WhyNot(op, e.e.EncryptionContext); why != "" {
				e.add(NearMiss{Location: Location{Layer: LayerGrant, Grant: id}, Failed: []string{why}})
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
