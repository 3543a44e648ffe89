package policy

import (
	"slices"
	"strings"
)

// Conditions returns the policy's conditions for a [Classifier], and its resources as conditions without a key.
// Their operator is "Allow" if they are what a statement allows.
func (d *Document) Conditions() (tests []Condition) {
	for _, s := range d.Statements {
		tests = append(tests, s.Conditions...)
		resources := Condition{Values: slices.Concat(s.Resources, s.NotResources)}
		if !s.Deny && s.NotResources == nil {
			resources.Operator = "Allow"
		}
		tests = append(tests, resources)
	}
	return tests
}

// A Classifier sorts the values of condition keys into equivalence classes: no condition that was added
// distinguishes two values of one class. Requests with the same classes need only one evaluation.
type Classifier map[string]*valueTests

// valueTests holds the comparisons that apply to one condition key.
type valueTests struct {
	everyValue bool                         // each value is a class of its own
	literals   map[string]bool              // operands of StringEquals and StringNotEquals
	others     map[string]func(string) bool // by operator and operand
}

// Add adds conditions. A policy variable can compare any two values, so it distinguishes all values of both keys.
func (c Classifier) Add(conditions ...Condition) {
	for _, condition := range conditions {
		key := foldCase(condition.Key)
		if c[key] == nil {
			c[key] = &valueTests{literals: map[string]bool{}, others: map[string]func(string) bool{}}
		}
		variables := variablesIn(condition.Values)
		for _, variable := range variables {
			c.Add(Condition{Key: variable}) // does not compile
		}
		compiled, err := compileCondition(&condition, true)
		c[key].everyValue = c[key].everyValue || err != nil || variables != nil
		if compiled.compare == likeARN { // in an IAM policy, such a value fails even a negated operator
			c[key].others["not an ARN"] = func(value string) bool {
				_, isARN := cutARN(value)
				return !isARN
			}
		}
		for i, o := range compiled.operands {
			if compiled.compare == sameText {
				c[key].literals[o.pattern.text] = true
				continue
			}
			c[key].others[condition.Operator+" "+condition.Values[i]] = func(value string) bool {
				return compiled.operator.holds(new(evaluation), &o, value)
			}
		}
	}
}

// Class names the class of a value, or returns "" if it matches no operand. tested reports whether any
// condition has the key.
func (c Classifier) Class(key, value string) (class string, tested bool) {
	t := c[foldCase(key)]
	switch {
	case t == nil:
		return "", false
	case t.everyValue || t.literals[value]:
		return "=" + value, true
	}
	var matched []string
	for name, matches := range t.others {
		if matches(value) {
			matched = append(matched, name)
		}
	}
	slices.Sort(matched)
	return strings.Join(matched, "\x00"), true
}

// foldCase gives one spelling to all the names that [SameName] takes for the same.
func foldCase(name string) string { return strings.ToLower(strings.ToUpper(name)) }
