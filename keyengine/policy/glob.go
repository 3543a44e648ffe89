package policy

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// These bytes represent wildcards in a compiled pattern, which leaves * and ? free to be literals.
// Policy values must not contain them.
const (
	anyRun = '\x00' // the * wildcard
	anyOne = '\x01' // the ? wildcard

	wildcardBytes = string(anyRun) + string(anyOne)
)

// maxPatternBytes is the maximum length of one value in a policy.
const maxPatternBytes = 4096

// maxSteps is the work budget of one evaluation, roughly in characters compared. Typical policies
// use thousands of steps, and the full budget takes a few milliseconds. A request that exceeds the
// budget is denied.
const maxSteps = 2 << 20

// stepsPerItem is the approximate cost of parsing, copying or sorting one name or value.
const stepsPerItem = 16

// spend charges steps to the work budget. It returns false once the budget is exhausted.
func (e *evaluation) spend(steps int) bool {
	e.steps += steps
	return e.steps <= maxSteps
}

// pattern is a compiled policy value that may contain wildcards and policy variables.
type pattern struct {
	text  string // used if there are no variables; wildcards are encoded as anyRun and anyOne
	wild  bool
	parts []part // used instead of text if the value has policy variables
}

// part is one segment of a pattern: either text or a policy variable.
type part struct {
	text        string
	variable    string // lowercase condition key
	multivalued bool
	fallback    *string
}

// patternSyntax enables the * and ? wildcards and ${…} policy variables, which are otherwise literal text.
type patternSyntax struct{ wildcards, variables bool }

// compile compiles a policy value. Wildcards are encoded as the control bytes anyRun and anyOne, which leaves * and ?
// free to be literals. A value with variables becomes a list of parts that alternates text and variables.
func compile(s string, syntax patternSyntax) (pattern, error) {
	switch {
	case len(s) > maxPatternBytes:
		return pattern{}, fmt.Errorf("a value has %d bytes, at most %d are allowed", len(s), maxPatternBytes)
	case strings.ContainsAny(s, wildcardBytes):
		return pattern{}, errors.New("a value contains a control character")
	}

	var p pattern
	var text strings.Builder
	for i := 0; i < len(s); i++ {
		switch {
		case syntax.wildcards && s[i] == '*':
			text.WriteByte(anyRun)
			p.wild = true
		case syntax.wildcards && s[i] == '?':
			text.WriteByte(anyOne)
			p.wild = true
		case syntax.variables && strings.HasPrefix(s[i:], "${"):
			inner, _, closed := strings.Cut(s[i+len("${"):], "}")
			if !closed {
				return pattern{}, fmt.Errorf("the policy variable in %.64q is not closed", s)
			}
			// Move to the closing brace, which the loop's i++ then skips.
			i += len("${") + len(inner)
			if inner == "*" || inner == "?" || inner == "$" { // ${*}, ${?} and ${$} are escapes for those characters
				text.WriteString(inner)
				continue
			}
			v, err := readVariable(inner)
			if err != nil {
				return pattern{}, err
			}
			p.parts = append(p.parts, part{text: text.String()}, v) // the text before the variable, and the variable
			text.Reset()
		default:
			text.WriteByte(s[i])
		}
	}

	if p.parts == nil {
		p.text = text.String()
	} else {
		p.parts = append(p.parts, part{text: text.String()})
	}
	return p, nil
}

// readVariable parses the inside of a policy variable: ${key} or ${key, 'default'}.
func readVariable(inner string) (part, error) {
	name, rest, has := strings.Cut(inner, ",")
	name = strings.TrimSpace(name)
	if !conditionKey.MatchString(name) {
		return part{}, fmt.Errorf("invalid policy variable %.64q", inner)
	}
	v := part{variable: strings.ToLower(name)}
	v.multivalued = isMultivalued(v.variable)
	if has {
		rest = strings.TrimSpace(rest)
		if len(rest) < 2 || rest[0] != '\'' || rest[len(rest)-1] != '\'' {
			return part{}, fmt.Errorf("the default of the policy variable %.64q is not in single quotes", inner)
		}
		v.fallback = new(rest[1 : len(rest)-1])
	}
	return v, nil
}

// expand substitutes the request's values for the pattern's policy variables, and charges the copied
// bytes to the evaluation's work budget. It returns false if the budget runs out, or if a variable is
// multivalued, is missing and has no default, or contains a byte that would act as a wildcard.
func (p *pattern) expand(e *evaluation) (string, bool) {
	if p.parts == nil { // no variables
		return p.text, true
	}
	var b strings.Builder
	for _, piece := range p.parts {
		if piece.variable == "" { // literal text
			e.spend(len(piece.text))
			b.WriteString(piece.text)
			continue
		}
		var buf [1]string // storage for a single value, which saves lookup an allocation
		values := e.lookup(piece.variable, &buf)
		// Charge for the value before copying it, because a variable can repeat.
		if len(values) == 1 {
			if withinBudget := e.spend(len(values[0])); !withinBudget {
				return "", false
			}
		}
		switch {
		case len(values) == 1 && !piece.multivalued && !strings.ContainsAny(values[0], wildcardBytes):
			b.WriteString(values[0])
		case len(values) == 0 && piece.fallback != nil: // the default in ${key, 'default'}
			e.spend(len(*piece.fallback))
			b.WriteString(*piece.fallback)
		default:
			return "", false
		}
	}
	withinBudget := e.steps <= maxSteps // also covers the literal text and defaults, which the loop only charged
	return b.String(), withinBudget
}

// matches reports whether value matches the pattern after variable substitution.
func (p *pattern) matches(e *evaluation, value string) bool {
	text, ok := p.expand(e)
	if !ok {
		return false
	}
	if !p.wild {
		return text == value
	}
	return e.glob(text, value)
}

// glob matches value against a wildcard pattern without backtracking: each segment between two *
// wildcards takes its leftmost match, which leaves the most input for later segments. It runs in
// linear time unless a segment contains ?, which is tried at every offset.
func (e *evaluation) glob(text, value string) bool {
	const run = string(rune(anyRun))
	piece, rest, more := strings.Cut(text, run)
	n, matched := matchPrefix(value, piece)
	if !e.spend(len(text)+len(value)) || !matched || !more {
		return matched && n == len(value) && e.steps <= maxSteps
	}
	for value = value[n:]; ; value = value[n:] {
		piece, rest, more = strings.Cut(rest, run)
		if !more {
			return matchSuffix(value, piece)
		}
		n = e.matchEnd(value, piece)
		if n < 0 {
			return false
		}
	}
}

// matchPrefix matches a pattern without * against the start of value and returns the number of
// bytes consumed.
func matchPrefix(value, text string) (n int, matched bool) {
	for i := range len(text) {
		switch {
		case n == len(value):
			return n, false
		case text[i] == anyOne:
			_, size := utf8.DecodeRuneInString(value[n:])
			n += size
		case text[i] != value[n]:
			return n, false
		default:
			n++
		}
	}
	return n, true
}

// matchSuffix reports whether a pattern without * matches the end of value.
func matchSuffix(value, text string) bool {
	for i := len(text) - 1; i >= 0; i-- {
		switch {
		case value == "":
			return false
		case text[i] == anyOne:
			_, size := utf8.DecodeLastRuneInString(value)
			value = value[:len(value)-size]
		case text[i] != value[len(value)-1]:
			return false
		default:
			value = value[:len(value)-1]
		}
	}
	return true
}

// matchEnd returns the offset just past the first match in value of a pattern without *. It returns
// -1 if there is no match or the work budget runs out.
func (e *evaluation) matchEnd(value, text string) int {
	if strings.IndexByte(text, anyOne) < 0 {
		i := strings.Index(value, text)
		if i < 0 {
			return -1
		}
		return i + len(text)
	}
	for i := range value {
		n, matched := matchPrefix(value[i:], text)
		if !e.spend(n) {
			return -1
		}
		if matched {
			return i + n
		}
	}
	return -1
}
