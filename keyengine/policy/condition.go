package policy

import (
	"fmt"
	"strings"
)

// compiledCondition is one policy condition: an operator, a condition key and the values to
// compare.
type compiledCondition struct {
	operator
	set       applySetting
	lacksSet  bool // the key is multivalued, but there is no set operator
	ifExists  bool
	strictARN bool       // an ARN operator outside a key policy; see matchesStrictARN
	key       string     // lowercase condition key
	source    *Condition // as written
	operands  []operand
}

// applySetting is the ForAllValues or ForAnyValue prefix of a condition operator, which determines
// how a multivalued key is matched.
type applySetting uint8

const (
	noSet applySetting = iota
	forAll
	forAny
)

// compileCondition validates and compiles a condition. If variables is set, its values may contain
// policy variables.
func compileCondition(c *Condition, variables bool) (compiledCondition, error) {
	t := compiledCondition{key: strings.ToLower(c.Key), source: c}
	name := c.Operator
	if rest, ok := strings.CutPrefix(name, "ForAllValues:"); ok {
		t.set, name = forAll, rest
	} else if rest, ok := strings.CutPrefix(name, "ForAnyValue:"); ok {
		t.set, name = forAny, rest
	}
	name, t.ifExists = strings.CutSuffix(name, "IfExists")
	var known bool
	t.operator, known = operators[name]
	modified := t.ifExists || t.set != noSet
	if !known || (t.compare == nullCheck && modified) { // the Null operator takes no modifiers
		return compiledCondition{}, awsMessage(fmt.Sprintf("Invalid Condition type : %.64s", c.Operator))
	}
	t.lacksSet = t.set == noSet && t.compare != nullCheck && isMultivalued(t.key)
	for _, s := range c.Values {
		o, err := t.operand(s, variables)
		if err != nil {
			return compiledCondition{}, fmt.Errorf("%s of %s: %w", c.Operator, c.Key, err)
		}
		t.operands = append(t.operands, o)
	}
	return t, nil
}

// holds reports whether the request satisfies the condition. deny tells whether the condition is part of a Deny.
//
// Without a set operator (ForAllValues, ForAnyValue), a multivalued key that is present satisfies no comparison, not
// even a negated one. Another key can have several values too, such as those of tags whose names differ only in case.
// An Allow then requires all of them to match, and a Deny requires one.
func (cc *compiledCondition) holds(e *evaluation, deny bool) bool {
	if cc.isConstant() {
		return cc.holdsIfAbsent() // before the lookup, so that the result is certain even if the key is unknown
	}
	var buf [1]string // storage for a single value, which saves lookup an allocation
	values := e.lookup(cc.key, &buf)
	if cc.compare == nullCheck {
		return cc.isAbsent(len(values) == 0)
	}
	if len(values) == 0 {
		return cc.holdsIfAbsent()
	}
	if cc.lacksSet {
		return false
	}
	oneSuffices := cc.set == forAny || (cc.set == noSet && deny)
	for _, v := range values {
		if !e.spend(len(cc.operands) * cc.cost(v)) {
			return false // over the work budget, so the request is denied with TooManySteps
		}
		matched := cc.matches(e, v, deny)
		if oneSuffices && matched {
			return true
		}
		if !oneSuffices && !matched {
			return false
		}
	}
	// No value ended the loop early. If one match would have sufficed, there was none; otherwise all matched.
	return !oneSuffices
}

// isConstant reports whether the condition has the same result for every request.
func (cc *compiledCondition) isConstant() bool {
	switch {
	case cc.lacksSet:
		return !cc.holdsIfAbsent()
	case len(cc.operands) == 0: // no value matches, so a key that is present satisfies only a negated operator
		return cc.negated == cc.holdsIfAbsent()
	}
	return false
}

// holdsIfAbsent reports whether a request without the key satisfies the comparison.
func (cc *compiledCondition) holdsIfAbsent() bool {
	return cc.ifExists || cc.set == forAll || (cc.set == noSet && cc.negated)
}

// matches reports whether a request value matches any of the condition's values. A negated operator
// inverts the result.
func (cc *compiledCondition) matches(e *evaluation, value string, deny bool) bool {
	if cc.strictARN && len(cc.operands) > 0 {
		return cc.matchesStrictARN(e, value, deny)
	}
	for i := range cc.operands {
		if cc.operator.holds(e, &cc.operands[i], value) {
			return !cc.negated
		}
	}
	return cc.negated
}

// matchesStrictARN is like matches, but treats values that are not ARNs as IAM does, whether or not the operator is
// negated. Such a request value never satisfies the condition. The condition's own values are tried in order, and
// reaching one that is not an ARN decides against the caller: an Allow does not apply, and a Deny does.
func (cc *compiledCondition) matchesStrictARN(e *evaluation, value string, deny bool) bool {
	if _, isARN := cutARN(value); !isARN {
		return false
	}
	for i := range cc.operands {
		o := &cc.operands[i]
		if cc.operator.holds(e, o, value) {
			return !cc.negated
		}
		if o.isMalformedARN(e) {
			return deny
		}
	}
	return cc.negated
}

func (cc *compiledCondition) isAbsent(absent bool) bool {
	for i := range cc.operands {
		if (cc.operands[i].text == "true") == absent {
			return true
		}
	}
	return false
}
