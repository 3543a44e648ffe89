package policy

import (
	"encoding/base64"
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// comparison is the type of comparison that a condition operator performs.
type comparison uint8

const (
	sameText comparison = iota + 1
	sameFolded
	likeText
	number
	date
	boolean
	binary
	address
	likeARN
	nullCheck
)

// order is a bit set of the comparison results that satisfy a numeric or date operator.
type order uint8

const (
	less order = 1 << iota
	equal
	greater
)

// operator is a condition operator without its set prefix or IfExists suffix.
type operator struct {
	compare comparison
	negated bool
	order   order // for numeric and date operators
}

// operators maps case-sensitive condition operator names to their definitions. It is read-only.
var operators = map[string]operator{
	"StringEquals":              {compare: sameText},
	"StringNotEquals":           {compare: sameText, negated: true},
	"StringEqualsIgnoreCase":    {compare: sameFolded},
	"StringNotEqualsIgnoreCase": {compare: sameFolded, negated: true},
	"StringLike":                {compare: likeText},
	"StringNotLike":             {compare: likeText, negated: true},
	"NumericEquals":             {compare: number, order: equal},
	"NumericNotEquals":          {compare: number, order: equal, negated: true},
	"NumericLessThan":           {compare: number, order: less},
	"NumericLessThanEquals":     {compare: number, order: less | equal},
	"NumericGreaterThan":        {compare: number, order: greater},
	"NumericGreaterThanEquals":  {compare: number, order: greater | equal},
	"DateEquals":                {compare: date, order: equal},
	"DateNotEquals":             {compare: date, order: equal, negated: true},
	"DateLessThan":              {compare: date, order: less},
	"DateLessThanEquals":        {compare: date, order: less | equal},
	"DateGreaterThan":           {compare: date, order: greater},
	"DateGreaterThanEquals":     {compare: date, order: greater | equal},
	"Bool":                      {compare: boolean},
	"BinaryEquals":              {compare: binary},
	"IpAddress":                 {compare: address},
	"NotIpAddress":              {compare: address, negated: true},
	"ArnEquals":                 {compare: likeARN},
	"ArnLike":                   {compare: likeARN},
	"ArnNotEquals":              {compare: likeARN, negated: true},
	"ArnNotLike":                {compare: likeARN, negated: true},
	"Null":                      {compare: nullCheck},
}

// operand is a condition value, parsed according to its operator.
type operand struct {
	pattern pattern  // for strings, booleans and ARN values that are not full ARNs
	arn     resource // used if isARN is set
	isARN   bool
	number  float64
	date    int64 // Unix milliseconds
	network netip.Prefix
	text    string // decoded bytes for BinaryEquals; "true" or "false" for Null
}

// operand parses the condition value s into the form that op compares. If variables is set, text may
// contain policy variables. A value that the operator could never match is an error, because it would
// silently disable a Deny.
func (op operator) operand(s string, variables bool) (o operand, err error) {
	ok := true
	switch op.compare {
	case sameText, sameFolded:
		o.pattern, err = compile(s, patternSyntax{variables: variables})
	case likeText:
		o.pattern, err = compile(s, patternSyntax{wildcards: true, variables: variables})
	case likeARN:
		o.isARN = strings.HasPrefix(s, "arn:") && len(splitARN(s, variables)) == arnParts
		if o.isARN {
			o.arn, err = compileResource(s, variables)
		} else {
			o.pattern, err = compile(s, patternSyntax{wildcards: true, variables: variables})
		}
	case number:
		o.number, ok = parseNumber(s)
	case date:
		o.date, ok = parseDate(s)
	case boolean:
		o.pattern, err = compile(strings.ToLower(s), patternSyntax{variables: variables})
		if err == nil && o.pattern.parts == nil { // no variables, so the value is already known
			ok = o.pattern.text == "true" || o.pattern.text == "false"
		}
	case binary:
		o.text, ok = parseBinary(s)
	case address:
		o.network, ok = parseNetwork(s)
	case nullCheck:
		o.text = strings.ToLower(s)
		ok = o.text == "true" || o.text == "false"
	}
	if !ok {
		return operand{}, fmt.Errorf("invalid value %.64q", s)
	}
	return o, err
}

// cost estimates the steps of comparing a request value with one condition value. Wildcards and
// policy variables are charged separately.
func (op operator) cost(value string) int {
	switch op.compare {
	case number, date, binary, address: // each comparison parses the value
		return stepsPerItem + len(value)
	}
	return 1 + len(value)/stepsPerItem
}

// holds compares a request's value with o, one value of a policy condition, ignoring the operator's
// negation. A request value that does not parse as the operator's type matches nothing.
func (op operator) holds(e *evaluation, o *operand, value string) bool {
	switch op.compare {
	case sameText, likeText:
		return o.pattern.matches(e, value)
	case sameFolded, boolean:
		text, ok := o.pattern.expand(e)
		return ok && strings.EqualFold(text, value)
	case likeARN:
		if !o.isARN {
			return o.matchNonARN(e, value)
		}
		fields, isARN := cutARN(value)
		return isARN && o.arn.matches(e, &fields, isARN)
	case number:
		n, ok := parseNumber(value)
		return ok && op.inOrder(n, o.number)
	case date:
		t, ok := parseDate(value)
		return ok && op.inOrder(float64(t), float64(o.date))
	case binary:
		b, ok := parseBinary(value)
		return ok && b == o.text
	case address:
		a, err := netip.ParseAddr(value)
		return err == nil && o.network.Contains(a.Unmap().WithZone(""))
	}
	return false
}

// matchNonARN handles an ARN operator whose value is not a full ARN. Only * or a value with policy
// variables can match.
func (o *operand) matchNonARN(e *evaluation, value string) bool {
	if o.pattern.parts != nil {
		return o.pattern.matches(e, value)
	}
	return matchesEverything(o.pattern.text)
}

// matchesEverything reports whether the text of a compiled pattern consists of * wildcards.
func matchesEverything(text string) bool {
	return text != "" && strings.Trim(text, string(rune(anyRun))) == ""
}

// isMalformedARN reports whether the value of an ARN operator, after variable substitution, does not resemble an ARN.
func (o *operand) isMalformedARN(e *evaluation) bool {
	if o.isARN {
		return false
	}
	text, resolved := o.pattern.expand(e)
	return resolved && !resemblesARN(text)
}

// resemblesARN reports whether the text of a compiled pattern is *, or has an ARN's prefix or number of fields.
func resemblesARN(text string) bool {
	return matchesEverything(text) || strings.HasPrefix(text, "arn:") || strings.Count(text, ":") >= arnParts-1
}

func (op operator) inOrder(a, b float64) bool {
	switch {
	case a < b:
		return op.order&less != 0
	case a > b:
		return op.order&greater != 0
	}
	return op.order&equal != 0
}

func parseNumber(s string) (float64, bool) {
	// Reject hexadecimal notation and underscores, which ParseFloat can accept.
	if len(s) > 64 || strings.ContainsAny(s, "xXpP_") {
		return 0, false
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil && !math.IsInf(n, 0) && !math.IsNaN(n)
}

// parseDate parses a W3C ISO 8601 date or Unix seconds, and returns Unix milliseconds.
func parseDate(s string) (int64, bool) {
	for _, layout := range [...]string{time.RFC3339, "2006-01-02T15:04Z07:00", time.DateOnly, "2006-01", "2006"} {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UnixMilli(), true
		}
	}
	seconds, ok := parseNumber(s)
	if !ok || math.Abs(seconds) > 1e12 {
		return 0, false
	}
	return int64(seconds * 1000), true
}

func parseBinary(s string) (string, bool) {
	b, err := base64.StdEncoding.DecodeString(s)
	return string(b), err == nil
}

// parseNetwork parses an IP address or CIDR block.
func parseNetwork(s string) (netip.Prefix, bool) {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), true
	}
	p, err := netip.ParsePrefix(s)
	// Unmap IPv4-mapped prefixes, as is done for request addresses.
	if err == nil && p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p, err == nil
}
