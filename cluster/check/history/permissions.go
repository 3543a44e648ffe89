package history

import (
	"regexp"
	"slices"
	"strings"
)

// Permissions holds the principals and actions of a key policy's statements. It omits their conditions,
// whose values may be confidential.
type Permissions struct {
	Allow []Statement `json:"allow,omitempty"`
	Deny  []Statement `json:"deny,omitempty"`
}

// A Statement is one statement of a key policy.
type Statement struct {
	Principals []string `json:"principals"` // ARNs, account IDs, names of services, or "*"
	Actions    []string `json:"actions"`    // with wildcards
	// Conditional is set if the statement applies to only some requests of those principals for those
	// actions. The cause is a Condition, a Resource, or a negation such as NotAction.
	Conditional bool `json:"conditional,omitempty"`
}

var plainAction = regexp.MustCompile(`^[A-Za-z0-9:*?-]+$`)

// permissionsOf returns the permissions in the text of a key policy, which a history holds as recorded. It
// returns nil for the default policy, and for one that it cannot read.
func permissionsOf(text, recorded string) *Permissions {
	if recorded == "" || recorded == UnknownPolicy || strings.HasPrefix(recorded, DefaultPolicy("")) {
		return nil
	}
	p := &Permissions{}
	for _, item := range listOf(parse([]byte(canonicalPolicy(text)))["Statement"]) {
		statement, _ := item.(map[string]any)
		switch statement["Effect"] {
		case "Allow":
			p.Allow = append(p.Allow, statementOf(statement))
		case "Deny":
			p.Deny = append(p.Deny, statementOf(statement))
		default:
			return nil
		}
	}
	if len(p.Allow)+len(p.Deny) == 0 {
		return nil
	}
	return p
}

// statementOf summarizes a statement. What it does not understand makes the statement broader, and conditional.
func statementOf(f fields) Statement {
	s := Statement{Principals: f.texts("Principal"), Actions: f.texts("Action")}
	for name := range f {
		if !slices.Contains([]string{"Sid", "Effect", "Principal", "Action", "Resource"}, name) {
			s.Conditional = true
		}
	}
	if f.text("Resource") != "*" {
		s.Conditional = true
	}
	byType := f.object("Principal")
	known := slices.Concat(byType.texts("AWS"), byType.texts("Service"))
	s.Principals = append(s.Principals, known...)
	if len(s.Principals) == 0 || byType["Federated"] != nil {
		s.Principals = []string{"*"}
		s.Conditional = true
	}
	isUnusual := func(action string) bool { return !plainAction.MatchString(action) }
	if len(s.Actions) == 0 || slices.ContainsFunc(s.Actions, isUnusual) {
		s.Actions = []string{"*"}
		s.Conditional = true
	}
	return s
}
