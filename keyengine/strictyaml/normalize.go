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
	// Leading tabs are expanded only if no line is indented with spaces, which would make a tab's width
	// ambiguous.
	hasSpaceIndent := strings.Contains("\n"+strings.ReplaceAll(text, "\t", ""), "\n ")
	var out strings.Builder
	out.Grow(len(text))
	z := normalizer{parentColumn: -1} // repairs the no-break spaces and the escapes
	for line := range strings.Lines(text) {
		if !hasSpaceIndent {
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
	parentColumn   int  // column of the latest block mapping key or sequence dash
	flowDepth      int  // number of open brackets
	openQuote      rune // quote character of the open quoted scalar, or 0
	inPlainScalar  bool // an unquoted scalar is open
	inBlockScalar  bool // a block scalar is open
	blockIndent    int  // indentation of the block scalar's content; 0 until known
	noBreakIndents bool // the file is indented with no-break spaces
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

// line repairs the next line of a YAML file in place and returns it. It replaces the no-break spaces
// that serve as indentation with ordinary ones, and keeps those that are text of a scalar continued
// from the previous line. Outside block scalars (| and >), it calls z.tokens to repair the rest of the line.
//
// z holds what earlier lines left open. z.parentColumn is the column of the latest key or dash, and a
// block or plain (unquoted) scalar continues only on lines that are indented past it.
func (z *normalizer) line(line []rune) []rune {
	// Measure the leading white space twice: up to the first no-break space, and in full.
	ordinarySpaces := skip(line, 0, func(r rune) bool { return r == ' ' })
	allSpaces := skip(line, 0, func(r rune) bool { return r == ' ' || textfile.IsNoBreak(r) })
	// If ordinary spaces already indent the line deeper than its parent node, a no-break space after them
	// is text, unless earlier lines showed that the file is indented with no-break spaces.
	indent := allSpaces
	if ordinarySpaces > z.parentColumn && !z.noBreakIndents {
		indent = ordinarySpaces
	}
	empty := indent == len(line)
	if z.inBlockScalar {
		if z.blockIndent == 0 && !empty && indent > z.parentColumn {
			z.blockIndent = indent // a block scalar's first line with text sets its indentation
		}
		// Spaces of either kind can indent a line enough to belong to the block scalar. Those up to the
		// scalar's own indentation are never text, even if indent is smaller.
		if z.blockIndent > 0 && allSpaces >= z.blockIndent {
			toSpaces(line[:max(z.blockIndent, indent)])
			return line
		}
		z.inBlockScalar = allSpaces == len(line) // only a blank line may be indented less
	}
	inBrackets := z.flowDepth > 0
	if z.inPlainScalar && !inBrackets && !empty && allSpaces <= z.parentColumn {
		z.inPlainScalar = false // not indented enough to continue it
	}
	continuesScalar := z.openQuote != 0 || (z.inPlainScalar && !inBrackets)
	if !continuesScalar { // the line starts with a token, so all of its leading white space is indentation
		indent = allSpaces
		if allSpaces > ordinarySpaces && allSpaces < len(line) { // a no-break space indents a token
			z.noBreakIndents = true
		}
	}
	toSpaces(line[:indent])
	return z.tokens(line, indent)
}

// tokens repairs a line from index i, the end of its indentation, and returns it. No-break spaces
// between tokens become ordinary spaces, and surrogate pair escapes in double quotes become characters.
//
// It is a minimal YAML scanner, which tracks only whether each rune is in a scalar, where no-break
// spaces are data. For the next line, it leaves in z the open quoted or plain (unquoted) scalar, the
// depth of flow brackets, and the column of the latest key or dash, past which a continued scalar is
// indented.
func (z *normalizer) tokens(line []rune, i int) []rune {
	var pairs []int // indexes of surrogate pair escapes
	keyStart := -1  // index of the first token after the line's dashes, which is a key if ':' follows
	// inValue is true after the line's key, or if the line continues a plain scalar.
	inValue := z.inPlainScalar && z.flowDepth == 0
	indent := i
	for ; i < len(line); i++ {
		r := line[i]
		blankFollows := i+1 == len(line) || isBlank(line[i+1]) // an indicator such as ':' needs a space after it
		inBrackets := z.flowDepth > 0
		switch {
		case z.openQuote == '"' && r == '\\':
			if _, ok := surrogatePair(line[i:]); ok {
				pairs = append(pairs, i)
			}
			i++ // skip the escaped rune, which may be a quote
		case z.openQuote != 0: // inside a quoted scalar
			if r == z.openQuote { // a doubled apostrophe closes the scalar and opens it again
				z.openQuote = 0
			}
		case isBlank(r): // a run of white space, which is repaired unless it is inside a plain scalar
			end := skip(line, i, isBlank)
			continuesScalar := i == indent && inValue
			if !continuesScalar && z.endsToken(line[end:]) {
				toSpaces(line[i:end])
			}
			i = end - 1
		case r == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t'): // a comment
			z.inPlainScalar = false
			i = len(line)
		case r == ':' && inBrackets && (blankFollows || !z.inPlainScalar): // ends a key, as in {a: 1} or {"a":1}
			z.inPlainScalar = false
		case r == ':' && !inBrackets && blankFollows && !inValue: // ends the key of a "key: value" line
			z.inPlainScalar = false
			if keyStart >= 0 {
				inValue = true
				z.parentColumn = keyStart
			} else { // the value of an explicit "? key" on an earlier line
				z.parentColumn = i
			}
		case inBrackets && (r == ',' || r == ']' || r == '}'): // ends an item in brackets
			z.inPlainScalar = false
			if r != ',' {
				z.flowDepth--
			}
		case z.inPlainScalar: // part of a plain scalar
		case (r == '-' || r == '?') && blankFollows && !inBrackets: // starts a list item or an explicit key
			z.parentColumn = i
		default: // starts a scalar, a bracket, an anchor, an alias or a tag
			if keyStart < 0 {
				keyStart = i
			}
			i = z.startNode(line, i)
		}
	}
	return replacePairs(line, pairs)
}

// endsToken reports whether the blanks before rest separate tokens, as opposed to two words of a
// plain scalar.
func (z *normalizer) endsToken(rest []rune) bool {
	if !z.inPlainScalar || len(rest) == 0 || rest[0] == '#' {
		return true
	}
	return z.flowDepth > 0 && strings.ContainsRune(",]}", rest[0])
}

// startNode handles the first rune of a node and returns the index of the last rune that it consumed.
func (z *normalizer) startNode(line []rune, i int) int {
	word := func() int { // an anchor, tag, alias or block scalar header
		return skip(line, i+1, func(r rune) bool { return !isBlank(r) && !strings.ContainsRune(",:]}", r) })
	}
	switch r := line[i]; {
	case r == '"', r == '\'':
		z.openQuote = r
	case r == '[', r == '{':
		z.flowDepth++
	case r == '&', r == '!', r == '*':
		return word() - 1
	case r == '|', r == '>':
		z.inBlockScalar, z.blockIndent = true, 0
		header := line[i:word()]
		if at := slices.IndexFunc(header, func(r rune) bool { return '1' <= r && r <= '9' }); at >= 0 {
			z.blockIndent = max(z.parentColumn, 0) + int(header[at]-'0')
		}
		return i + len(header) - 1
	case i == 0 && string(line[:word()]) == "---":
		return len("---") - 1
	default:
		z.inPlainScalar = true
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
