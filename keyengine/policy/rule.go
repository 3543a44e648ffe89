package policy

import (
	"fmt"
	"strings"
)

// rule is a policy statement compiled for evaluation.
type rule struct {
	deny           bool
	principals     []principalPattern
	notPrincipals  bool // the statement uses NotPrincipal
	testsCallerARN bool // a condition has the key aws:PrincipalArn
	actions        []actionPattern
	notActions     bool
	resources      []resource // if empty, the rule applies to the policy's own resource
	notResources   bool
	conditions     []compiledCondition
}

// compile compiles a validated statement. Policy variables exist only in policy version 2012-10-17.
func (s *Statement) compile(g grammar, variables bool) (rule, error) {
	r := rule{
		deny:          s.Deny,
		notPrincipals: s.NotPrincipals != nil,
		notActions:    s.NotActions != nil,
		notResources:  s.NotResources != nil,
	}

	for _, list := range [][]PrincipalRef{s.Principals, s.NotPrincipals} {
		for _, p := range list {
			r.principals = append(r.principals, compilePrincipal(p))
		}
	}

	for _, list := range [][]string{s.Actions, s.NotActions} {
		for _, a := range list {
			p, err := compileAction(a)
			if err != nil {
				return rule{}, fmt.Errorf("element Action: %w", err)
			}
			r.actions = append(r.actions, p)
		}
	}

	for _, list := range [][]string{s.Resources, s.NotResources} {
		for _, name := range list {
			c, err := compileResource(name, variables)
			if err != nil {
				return rule{}, fmt.Errorf("element Resource: %w", err)
			}
			r.resources = append(r.resources, c)
		}
	}

	for i := range s.Conditions {
		t, err := compileCondition(&s.Conditions[i], variables)
		if err != nil {
			return rule{}, fmt.Errorf("element Condition: %w", err)
		}
		t.strictARN = t.compare == likeARN && !g.key
		r.conditions = append(r.conditions, t)
		r.testsCallerARN = r.testsCallerARN || t.key == "aws:principalarn"
	}
	return r, nil
}

// located prefixes err with the statement's line number and position.
func (s *Statement) located(i int, err error) error {
	return fmt.Errorf("line %d: statement %d: %w", s.Line, i+1, err)
}

// location identifies the document's i'th statement.
func (d *Document) location(l Layer, name string, i int) Location {
	s := &d.Statements[i]
	return Location{Layer: l, Policy: name, Statement: i + 1, Sid: s.Sid, Line: s.Line}
}

// actionPattern is one compiled entry of an Action or NotAction element. Matching ignores case.
type actionPattern struct {
	form actionForm
	text string // lowercase; in a glob, wildcards are encoded as anyRun and anyOne
}

// actionForm selects a matching strategy, with fast paths for exact names and prefixes.
type actionForm uint8

const (
	allActions actionForm = iota
	oneAction
	actionPrefix
	actionGlob
)

func compileAction(a string) (actionPattern, error) {
	if a == "*" {
		return actionPattern{form: allActions}, nil
	}
	p, err := compile(strings.ToLower(a), patternSyntax{wildcards: true})
	if err != nil {
		return actionPattern{}, err
	}
	begin, wildcard := strings.CutSuffix(p.text, string(rune(anyRun)))
	switch {
	case !p.wild:
		return actionPattern{oneAction, p.text}, nil
	case wildcard && !strings.ContainsAny(begin, "\x00\x01"):
		return actionPattern{actionPrefix, begin}, nil
	}
	return actionPattern{actionGlob, p.text}, nil
}

// matches reports whether the pattern matches the request's action.
func (p *actionPattern) matches(e *evaluation) bool {
	switch n := len(e.Action); {
	case p.form == allActions:
		return true
	case p.form == actionGlob:
	case len(p.text) > n, p.form == oneAction && len(p.text) != n:
		return false
	case n <= maxActionLen:
		return string(e.lowerAction[:len(p.text)]) == p.text
	}
	action := string(e.lowerAction[:min(len(e.Action), maxActionLen)])
	if len(e.Action) > maxActionLen {
		action = strings.ToLower(e.Action)
	}
	if p.form == actionGlob {
		return e.glob(p.text, action)
	}
	return strings.HasPrefix(action, p.text) // for an exact pattern, the lengths were compared above
}
