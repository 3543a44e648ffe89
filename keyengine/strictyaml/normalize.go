package strictyaml

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/keyengine/textfile"
)

// Decode decodes a file with textfile.Decode and repairs three things that YAML rejects: tabs as
// the only indentation, no-break spaces in place of YAML's spaces (from web pages and word
// processors), and JSON's surrogate pair escapes in double-quoted scalars. Quoted and block scalars
// keep their values, unless the file itself is indented with no-break spaces.
func Decode(b []byte) (string, error) {
	text, err := textfile.Decode(b)
	if err != nil {
		return text, err
	}
	mayNeedRepair := func(r rune) bool { return r == '\t' || r == '\\' || textfile.IsNoBreak(r) }
	if !strings.ContainsFunc(text, mayNeedRepair) {
		return text, nil
	}
	// If some lines are indented with spaces, the width of a tab is ambiguous.
	byTabs := !strings.Contains("\n"+strings.ReplaceAll(text, "\t", ""), "\n ")
	var out strings.Builder
	out.Grow(len(text))
	z := normalizer{parent: -1}
	for line := range strings.Lines(text) {
		if byTabs {
			rest := strings.TrimLeft(line, "\t")
			line = strings.Repeat("  ", len(line)-len(rest)) + rest
		}
		line, ended := strings.CutSuffix(line, "\n")
		out.WriteString(string(z.line([]rune(line))))
		if ended {
			out.WriteByte('\n')
		}
	}
	return out.String(), nil
}

// normalizer follows just enough of YAML's syntax to tell scalars from the white space around them.
type normalizer struct {
	parent int  // column of the latest block mapping key or sequence dash
	flow   int  // number of open brackets
	quote  rune // quote character of the open quoted scalar, or 0
	plain  bool // an unquoted scalar is open
	block  bool // a block scalar is open
	indent int  // indentation of the block scalar's content; 0 until known
	pasted bool // the file is indented with no-break spaces
}

func isBlank(r rune) bool { return r == ' ' || r == '\t' || textfile.IsNoBreak(r) }

// skip returns the index of the first rune from i on that does not match.
func skip(line []rune, i int, match func(rune) bool) int {
	for i < len(line) && match(line[i]) {
		i++
	}
	return i
}

func toSpaces(runes []rune) {
	for i, r := range runes {
		if textfile.IsNoBreak(r) {
			runes[i] = ' '
		}
	}
}

// line normalizes the whitespace and escapes of the next line in place and returns it.
func (z *normalizer) line(line []rune) []rune {
	spaces := skip(line, 0, func(r rune) bool { return r == ' ' })                         // leading ordinary spaces
	width := skip(line, 0, func(r rune) bool { return r == ' ' || textfile.IsNoBreak(r) }) // and no-break ones too
	// If ordinary spaces already indent the line deeper than its parent node, a no-break space
	// after them is part of the scalar's text, not indentation.
	indent := width
	if spaces > z.parent && !z.pasted {
		indent = spaces
	}
	empty := indent == len(line)
	if z.block {
		if z.indent == 0 && !empty && indent > z.parent {
			z.indent = indent // a block scalar's first line with text sets its indentation
		}
		if z.indent > 0 && width >= z.indent {
			toSpaces(line[:max(z.indent, indent)])
			return line
		}
		z.block = width == len(line) // a less indented line ends the block scalar, unless it is blank
	}
	if z.plain && z.flow == 0 && !empty && width <= z.parent {
		z.plain = false // a plain scalar continues only on lines indented deeper than its parent
	}
	if z.quote == 0 && (!z.plain || z.flow > 0) { // the leading space is not part of a scalar
		indent = width
		if width > spaces && width < len(line) {
			z.pasted = true
		}
	}
	toSpaces(line[:indent])
	return z.tokens(line, indent)
}

// tokens normalizes the whitespace and escapes of a line, starting at index i. It is a minimal YAML
// scanner, which tracks only whether each rune is in a scalar, where no-break spaces are data.
func (z *normalizer) tokens(line []rune, i int) []rune {
	var pairs []int // indexes of surrogate pair escapes
	start := -1     // index of the first token after the line's dashes
	inValue := z.plain && z.flow == 0
	first := i
	for ; i < len(line); i++ {
		r := line[i]
		separated := i+1 == len(line) || isBlank(line[i+1]) // an indicator such as ':' needs a space after it
		switch {
		case z.quote == '"' && r == '\\':
			if _, ok := surrogatePair(line[i:]); ok {
				pairs = append(pairs, i)
			}
			i++
		case z.quote != 0:
			if r == z.quote { // a doubled apostrophe closes the scalar and opens it again
				z.quote = 0
			}
		case isBlank(r):
			end := skip(line, i, isBlank)
			continuesScalar := i == first && inValue
			if !continuesScalar && z.endsToken(line[end:]) {
				toSpaces(line[i:end])
			}
			i = end - 1
		case r == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t'): // a comment
			z.plain = false
			i = len(line)
		case r == ':' && z.flow > 0 && (separated || !z.plain): // ends a key in a flow mapping
			z.plain = false
		case r == ':' && z.flow == 0 && separated && !inValue: // ends a key in a block mapping
			z.plain = false
			inValue = true
			z.parent = start
			if start < 0 { // the value of an explicit "? key"
				inValue = false
				z.parent = i
			}
		case z.flow > 0 && (r == ',' || r == ']' || r == '}'):
			z.plain = false
			if r != ',' {
				z.flow--
			}
		case z.plain: // part of a plain scalar
		case (r == '-' || r == '?') && separated && z.flow == 0: // starts a list item or an explicit key
			z.parent = i
		default:
			if start < 0 {
				start = i
			}
			i = z.open(line, i)
		}
	}
	return replacePairs(line, pairs)
}

// endsToken reports whether the blanks before rest separate tokens, as opposed to two words of a
// plain scalar.
func (z *normalizer) endsToken(rest []rune) bool {
	if !z.plain || len(rest) == 0 || rest[0] == '#' {
		return true
	}
	return z.flow > 0 && strings.ContainsRune(",]}", rest[0])
}

// open handles the first rune of a node and returns the index of the last rune that it consumed.
func (z *normalizer) open(line []rune, i int) int {
	word := func() int { // an anchor, tag, alias or block scalar header
		return skip(line, i+1, func(r rune) bool { return !isBlank(r) && !strings.ContainsRune(",:]}", r) })
	}
	switch r := line[i]; {
	case r == '"', r == '\'':
		z.quote = r
	case r == '[', r == '{':
		z.flow++
	case r == '&', r == '!', r == '*':
		return word() - 1
	case r == '|', r == '>':
		z.block, z.indent = true, 0
		header := line[i:word()]
		if at := slices.IndexFunc(header, func(r rune) bool { return '1' <= r && r <= '9' }); at >= 0 {
			z.indent = max(z.parent, 0) + int(header[at]-'0')
		}
		return i + len(header) - 1
	case i == 0 && string(line[:word()]) == "---":
		return len("---") - 1
	default:
		z.plain = true
	}
	return i
}

const pairLength = len(`\ud83d\ude80`)

var pairEscape = regexp.MustCompile(`^\\u([dD][89abAB][0-9a-fA-F]{2})\\u([dD][c-fC-F][0-9a-fA-F]{2})`)

// surrogatePair decodes the surrogate pair escape at the start of text, if there is one.
func surrogatePair(text []rune) (rune, bool) {
	if len(text) < pairLength || text[1] != 'u' {
		return 0, false
	}
	m := pairEscape.FindStringSubmatch(string(text[:pairLength]))
	if m == nil {
		return 0, false
	}
	high, _ := strconv.ParseUint(m[1], 16, 16) // cannot fail: pairEscape matches only hexadecimal digits
	low, _ := strconv.ParseUint(m[2], 16, 16)
	return utf16.DecodeRune(rune(high), rune(low)), true
}

// replacePairs replaces the surrogate pair escapes at the given indexes with their characters.
func replacePairs(line []rune, pairs []int) []rune {
	out, next := line[:0], 0
	for _, at := range pairs {
		r, _ := surrogatePair(line[at:])
		out = append(append(out, line[next:at]...), r)
		next = at + pairLength
	}
	return append(out, line[next:]...)
}
