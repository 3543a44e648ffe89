package policy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// variableKey captures the condition key of a policy variable.
var variableKey = regexp.MustCompile(`\$\{([^},:]+:[^},]+)`)

// UnsupportedKeys returns up to [MaxNear] condition keys that the policy uses but Meridian never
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

// Warnings describes up to [MaxNear] conditions that AWS accepts, but that match no value.
func (d *Document) Warnings() (warnings []string) {
	for i := range d.rules {
		warnings = d.rules[i].appendWarnings(warnings, d.where(0, "", i))
	}
	return warnings
}

// appendWarnings appends a warning for each condition of the statement at w that lacks a set operator.
func (r *rule) appendWarnings(warnings []string, w Where) []string {
	for _, c := range r.conditions {
		if !c.lacksSet || len(warnings) == MaxNear {
			continue
		}
		effect := "can never match"
		if c.holdsIfAbsent() {
			effect = "can never match a request that has the key"
		}
		const format = "%v: %s %s %s, because a multivalued key needs the set operator ForAnyValue or ForAllValues"
		warnings = append(warnings, fmt.Sprintf(format, w, c.source.Operator, c.source.Key, effect))
	}
	return warnings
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
	if listed || len(keys) == MaxNear {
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
