package policy

import (
	"slices"
	"strings"
)

// Tests returns the conditions of the policy, for a [Classifier]. A policy variable can compare any
// two values, so its key, and the key that it is compared with, appear as conditions without an operator.
func (d *Document) Tests() (tests []Condition) {
	for _, s := range d.Statements {
		variables := variablesIn(slices.Concat(s.Resources, s.NotResources))
		for _, c := range s.Conditions {
			if inValues := variablesIn(c.Values); len(inValues) > 0 {
				variables = append(variables, inValues...)
				c = Condition{Key: c.Key}
			}
			tests = append(tests, c)
		}
		for _, key := range variables {
			tests = append(tests, Condition{Key: key})
		}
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

// Add adds conditions. One without a valid operator distinguishes all values of its key.
func (c Classifier) Add(conditions ...Condition) {
	for _, condition := range conditions {
		key := foldCase(condition.Key)
		if c[key] == nil {
			c[key] = &valueTests{literals: map[string]bool{}, others: map[string]func(string) bool{}}
		}
		compiled, err := compileCondition(&condition, true)
		c[key].everyValue = c[key].everyValue || err != nil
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
