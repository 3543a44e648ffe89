package policy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// variableKey captures the condition key of a policy variable.
var variableKey = regexp.MustCompile(`\$\{([^},:]+:[^},]+)`)

// UnsupportedKeys returns up to [MaxNearMisses] condition keys that the policy uses but Meridian never
// sets, including misspelled ones.
func (d *Document) UnsupportedKeys() (keys []string) {
	for i := range d.Statements {
		for _, key := range d.Statements[i].unsupportedKeys() {
			keys = appendKey(keys, key)
		}
	}
	return keys
}

// unsupportedKeys returns the unsupported keys in the statement's conditions and policy variables.
func (s *Statement) unsupportedKeys() []string {
	var keys []string
	values := slices.Concat(s.Resources, s.NotResources)
	for _, c := range s.Conditions {
		keys = append(keys, c.Key)
		values = append(values, c.Values...)
	}
	return slices.DeleteFunc(append(keys, variablesIn(values)...), SupportsKey)
}

// Warnings describes up to [MaxNearMisses] conditions that parse, but that cannot work as their author intended.
func (d *Document) Warnings() (warnings []string) {
	for i := range d.rules {
		warnings = d.rules[i].appendWarnings(warnings, d.location(0, "", i))
	}
	return warnings
}

// appendWarnings appends the warnings about the conditions of the statement at l.
func (r *rule) appendWarnings(warnings []string, l Location) []string {
	for _, c := range r.conditions {
		problem := cmp.Or(c.setProblem(), c.arnProblem(r.deny))
		if problem != "" && len(warnings) < MaxNearMisses {
			warnings = append(warnings, fmt.Sprintf("%v: %s %s %s", l, c.source.Operator, c.source.Key, problem))
		}
	}
	return warnings
}

// setProblem describes the effect of a missing set operator, or returns "".
func (cc *compiledCondition) setProblem() string {
	const reason = ", because a multivalued key needs the set operator ForAnyValue or ForAllValues"
	switch {
	case !cc.lacksSet:
		return ""
	case cc.holdsIfAbsent():
		return "can never match a request that has the key" + reason
	}
	return "can never match" + reason
}

// arnProblem describes the effect of an ARN operator's first value that is not an ARN, or returns "".
func (cc *compiledCondition) arnProblem(deny bool) string {
	if cc.compare != likeARN {
		return ""
	}
	for i, o := range cc.operands {
		hasVariables := o.pattern.parts != nil
		if o.isARN || hasVariables || matchesEverything(o.pattern.text) {
			continue
		}

		var effect string
		switch {
		case !cc.strictARN || resemblesARN(o.pattern.text):
			effect = "it matches nothing here, but AWS may reject the policy or deny the request"
		case deny:
			effect = "IAM would not store the policy, and the Deny applies to every ARN that no earlier value matches"
		default:
			effect = "IAM would not store the policy, and the Allow fails for every ARN that no earlier value matches"
		}
		return fmt.Sprintf("has the value %.64q, which is not an ARN: %s", cc.source.Values[i], effect)
	}
	return ""
}

// variablesIn returns the condition keys of the policy variables in values.
func variablesIn(values []string) (keys []string) {
	for _, value := range values {
		for _, match := range variableKey.FindAllStringSubmatch(value, -1) {
			keys = append(keys, strings.TrimSpace(match[1]))
		}
	}
	return keys
}

// appendKey appends a condition key to a list, unless the list has it or is full.
func appendKey(keys []string, key string) []string {
	listed := slices.ContainsFunc(keys, func(other string) bool { return strings.EqualFold(other, key) })
	if listed || len(keys) == MaxNearMisses {
		return keys
	}
	return append(keys, key)
}

// CheckConditions rejects the conditions that AWS forbids in a new key policy. It is not part of
// [Parse], because stored policies may have such conditions. The error has a location and wraps the
// API error.
func (d *Document) CheckConditions() error {
	for i := range d.Statements {
		s := &d.Statements[i]
		for _, c := range s.Conditions {
			if message := c.forbidden(); message != "" {
				return s.located(i, keyPolicyError(message))
			}
		}
	}
	return nil
}

// forbidden returns AWS's message if a key policy must not have the condition, and "" otherwise.
func (c *Condition) forbidden() string {
	const overlyPermissive = "OverlyPermissiveCondition: Using the ForAllValues set operator with a single-valued " +
		"condition key matches requests without the specified %[1]s or with an unspecified %[1]s. To fix, " +
		"remove ForAllValues."
	key := strings.ToLower(c.Key)
	name, _, _ := strings.Cut(key, "/")
	forAll := strings.HasPrefix(c.Operator, "ForAllValues:")
	switch {
	case name == "aws:resourcetag", name == "kms:resourcetag", name == "kms:resourcealiases":
		return "These condition keys are not permitted in a key policy: aws:ResourceTag, kms:ResourceTag, " +
			"kms:ResourceAliases"
	case forAll && strings.HasPrefix(key, "kms:encryptioncontext:"):
		return fmt.Sprintf(overlyPermissive, "encryption context")
	case forAll && name == "aws:requesttag":
		return fmt.Sprintf(overlyPermissive, "tag")
	}
	return ""
}
