package kmsapi

import (
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// maxDepth limits JSON nesting in a request body. The deepest shape in the service model needs four
// levels.
const maxDepth = 64

// reader parses untrusted JSON (RFC 8259). It is stricter than encoding/json where leniency would
// make a request ambiguous: field names are case-sensitive, strings must be valid UTF-8 without
// lone surrogates, and an array is not accepted as a blob. If a field is repeated, the last value
// wins.
//
// The first error is sticky: after it, every method does nothing and returns false.
type reader struct {
	data  []byte
	pos   int
	depth int
	err   *Error
}

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = Errorf(SerializationException, format, args...)
	}
}

// wrongType records an error that names the expected JSON type and the type of the next value.
// For an unexpected object or array it uses AWS's text.
func (r *reader) wrongType(expected string) {
	found := "nothing"
	switch c := r.peek(); {
	case c == '"':
		found = "a string"
	case c == '{':
		r.fail("Start of structure or map found where not expected.")
		return
	case c == '[':
		r.fail("Start of list found where not expected")
		return
	case c == 't', c == 'f':
		found = "a boolean"
	case c == 'n':
		found = "null"
	case c == '-', '0' <= c && c <= '9':
		found = "a number"
	case c != 0:
		r.malformed()
		return
	}
	r.fail("expected %s, found %s", expected, found)
}

func (r *reader) malformed() { r.fail("the body is not JSON: unexpected input at byte %d", r.pos) }

// peek skips whitespace and returns the next byte, or 0 at the end of the input or after an error.
func (r *reader) peek() byte {
	if r.err != nil {
		return 0
	}
	for r.pos < len(r.data) {
		switch c := r.data[r.pos]; c {
		case ' ', '\t', '\r', '\n':
			r.pos++
		default:
			return c
		}
	}
	return 0
}

// accept consumes c if it is the next non-whitespace byte.
func (r *reader) accept(c byte) bool {
	if r.peek() != c || r.err != nil || r.pos >= len(r.data) {
		return false
	}
	r.pos++
	return true
}

// end records an error if any input other than whitespace remains.
func (r *reader) end() {
	r.peek()
	if r.err == nil && r.pos != len(r.data) {
		r.malformed()
	}
}

// literal consumes word if the remaining input starts with it.
func (r *reader) literal(word string) bool {
	r.peek()
	if r.err != nil || len(r.data)-r.pos < len(word) || string(r.data[r.pos:r.pos+len(word)]) != word {
		return false
	}
	r.pos += len(word)
	return true
}

func (r *reader) null() bool { return r.literal("null") }

// object consumes a JSON object, calling member to consume each field's value. If the next value is
// not an object, it consumes nothing and returns false.
func (r *reader) object(member func(r *reader, name []byte)) bool {
	return r.nest('{', '}', func() {
		name, ok := r.text()
		if !ok || !r.accept(':') {
			r.malformed()
			return
		}
		member(r, name)
	})
}

// array consumes a JSON array, calling element to consume each element.
func (r *reader) array(element func()) bool { return r.nest('[', ']', element) }

func (r *reader) nest(open, closing byte, part func()) bool {
	if !r.accept(open) {
		return false
	}
	r.depth++
	if r.depth > maxDepth {
		r.fail("the body is nested too deeply")
		return false
	}
	defer func() { r.depth-- }()
	if r.accept(closing) {
		return true
	}
	for r.err == nil {
		part()
		if r.accept(',') {
			continue
		}
		if !r.accept(closing) {
			r.malformed()
		}
		break
	}
	return r.err == nil
}

// skip consumes and discards one JSON value.
func (r *reader) skip() {
	switch c := r.peek(); c {
	case '{':
		r.object(func(r *reader, _ []byte) { r.skip() })
	case '[':
		r.array(r.skip)
	case '"':
		r.text()
	case 't', 'f', 'n':
		if !r.literal("true") && !r.literal("false") && !r.literal("null") {
			r.malformed()
		}
	default:
		if _, ok := r.number(); !ok {
			r.malformed()
		}
	}
}

// number consumes a JSON number and returns its text. It returns false if the next value is not a valid
// number.
func (r *reader) number() (string, bool) {
	c := r.peek()
	if c != '-' && (c < '0' || c > '9') {
		return "", false
	}
	start := r.pos
	if c == '-' {
		r.pos++
	}
	const noLeadingZeros, anyDigits = true, false
	if !r.digits(noLeadingZeros) { // the integer part
		return "", false
	}
	if r.pos < len(r.data) && r.data[r.pos] == '.' {
		r.pos++
		if !r.digits(anyDigits) { // the fraction
			return "", false
		}
	}
	if r.pos < len(r.data) && (r.data[r.pos] == 'e' || r.data[r.pos] == 'E') {
		r.pos++
		if r.pos < len(r.data) && (r.data[r.pos] == '+' || r.data[r.pos] == '-') {
			r.pos++
		}
		if !r.digits(anyDigits) { // the exponent
			return "", false
		}
	}
	return string(r.data[start:r.pos]), true
}

// digits consumes one or more digits. If integer is set, it rejects leading zeros.
func (r *reader) digits(integer bool) bool {
	start := r.pos
	for r.pos < len(r.data) && '0' <= r.data[r.pos] && r.data[r.pos] <= '9' {
		r.pos++
	}
	if n := r.pos - start; n == 0 || (integer && n > 1 && r.data[start] == '0') {
		r.malformed()
		return false
	}
	return true
}

// text consumes a JSON string and returns its unescaped bytes, which may alias the input.
func (r *reader) text() ([]byte, bool) {
	if !r.accept('"') {
		return nil, false
	}
	start := r.pos
	for r.pos < len(r.data) {
		switch c := r.data[r.pos]; {
		case c == '"':
			s := r.data[start:r.pos]
			if !utf8.Valid(s) {
				r.fail("the body is not UTF-8")
				return nil, false
			}
			r.pos++
			return s, true
		case c == '\\':
			return r.escapedText(start)
		case c < 0x20: // JSON requires control characters to be escaped
			r.malformed()
			return nil, false
		}
		r.pos++
	}
	r.malformed()
	return nil, false
}

// escapedText consumes the rest of a JSON string that has escapes, and returns an unescaped copy of the
// whole string. The string's content begins at offset start, and r.pos is at its first backslash. If
// the string is invalid, escapedText records the error in r and returns false.
func (r *reader) escapedText(start int) ([]byte, bool) {
	beforeEscape := r.data[start:r.pos]
	estimatedSize := 2*len(beforeEscape) + 16 // only a guess, to avoid most reallocations
	s := append(make([]byte, 0, estimatedSize), beforeEscape...)
	for r.pos < len(r.data) {
		c := r.data[r.pos]
		switch {
		case c == '"':
			if !utf8.Valid(s) {
				r.fail("the body is not UTF-8")
				return nil, false
			}
			r.pos++
			return s, true
		case c < 0x20: // JSON requires control characters to be escaped
			r.malformed()
			return nil, false
		case c != '\\':
			s = append(s, c)
			r.pos++
			continue
		}
		var ok bool
		s, ok = r.escape(s)
		if !ok {
			r.malformed()
			return nil, false
		}
	}
	r.malformed()
	return nil, false
}

// escape consumes an escape sequence and appends the decoded character to s.
func (r *reader) escape(s []byte) ([]byte, bool) {
	if r.pos+1 >= len(r.data) {
		return nil, false
	}
	c := r.data[r.pos+1]
	if c == 'u' {
		return r.unicodeEscape(s)
	}
	r.pos += 2
	switch c {
	case '"', '\\', '/':
		return append(s, c), true
	case 'b':
		return append(s, '\b'), true
	case 'f':
		return append(s, '\f'), true
	case 'n':
		return append(s, '\n'), true
	case 'r':
		return append(s, '\r'), true
	case 't':
		return append(s, '\t'), true
	}
	return nil, false
}

func (r *reader) unicodeEscape(s []byte) ([]byte, bool) {
	char, ok := r.hex4()
	if !ok {
		return nil, false
	}
	if utf16.IsSurrogate(char) {
		low, ok := r.hex4()
		if !ok {
			return nil, false
		}
		char = utf16.DecodeRune(char, low)
		if char == utf8.RuneError {
			return nil, false
		}
	}
	return utf8.AppendRune(s, char), true
}

// hex4 consumes a \uXXXX escape and returns its UTF-16 code unit.
func (r *reader) hex4() (rune, bool) {
	if len(r.data)-r.pos < 6 || r.data[r.pos] != '\\' || r.data[r.pos+1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(r.data[r.pos+2:r.pos+6]), 16, 16)
	if err != nil {
		return 0, false
	}
	r.pos += 6
	return rune(n), true
}
