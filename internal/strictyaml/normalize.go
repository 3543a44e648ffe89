package strictyaml

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/internal/textfile"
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
	withoutTabs := strings.ReplaceAll(text, "\t", "") // so that spaces after leading tabs count too
	hasSpaceIndent := strings.HasPrefix(withoutTabs, " ") || strings.Contains(withoutTabs, "\n ")
	var out strings.Builder
	out.Grow(len(text))
	const noKeyYet = -1
	z := normalizer{parentColumn: noKeyYet} // repairs the no-break spaces and the escapes, line by line
	for line := range strings.Lines(text) {
		if !hasSpaceIndent {
			rest := strings.TrimLeft(line, "\t")
			tabs := len(line) - len(rest)
			line = strings.Repeat("  ", tabs) + rest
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

// line repairs the next line of a YAML file in place and returns it. It replaces the no-break spaces that
// indent the line with ordinary ones, and calls n.tokens to repair the rest.
//
// The difficulty is a scalar that continues from the previous line, because a leading no-break space may
// then be part of its text. n holds what earlier lines left open, and n.parentColumn is the column of the
// latest key or list dash, to which such a scalar belongs.
func (n *normalizer) line(line []rune) []rune {
	// Measure the leading white space twice: up to the first no-break space, and in full.
	ordinarySpaces := skip(line, 0, func(r rune) bool { return r == ' ' })
	allSpaces := skip(line, 0, func(r rune) bool { return r == ' ' || textfile.IsNoBreak(r) })
	// textStart is where the text begins if this line continues a scalar. If ordinary spaces already indent it
	// past its parent, the no-break spaces are text, unless the file is known to be indented with them.
	textStart := allSpaces
	if ordinarySpaces > n.parentColumn && !n.noBreakIndents {
		textStart = ordinarySpaces
	}
	if n.inBlockScalar { // one that began with | or >
		repaired := n.blockScalarLine(line, textStart, allSpaces)
		if repaired {
			return line
		}
	}

	// Outside brackets, a plain (unquoted) scalar ends at the first text that is not indented past its parent.
	inBrackets := n.flowDepth > 0
	dedented := textStart < len(line) && allSpaces <= n.parentColumn
	if dedented && !inBrackets {
		n.inPlainScalar = false
	}
	continuesScalar := n.openQuote != 0 || (n.inPlainScalar && !inBrackets)
	if continuesScalar {
		toSpaces(line[:textStart])
		return n.tokens(line, textStart)
	}

	// The line starts with a token, so all of its leading white space is indentation.
	if allSpaces > ordinarySpaces && allSpaces < len(line) { // a no-break space indents the token
		n.noBreakIndents = true
	}
	toSpaces(line[:allSpaces])
	return n.tokens(line, allSpaces)
}

// blockScalarLine handles a line while a block scalar (| or >) is open. If the line is indented enough to be
// the scalar's content, it replaces the no-break spaces in the indentation and returns true. Otherwise it
// closes the scalar, unless the line is blank.
//
// allSpaces counts the line's leading ordinary and no-break spaces. Those from textStart on may be text.
func (n *normalizer) blockScalarLine(line []rune, textStart, allSpaces int) (repaired bool) {
	hasText := textStart < len(line)
	if n.blockIndent == 0 && hasText && textStart > n.parentColumn {
		n.blockIndent = textStart // the first line with text that is indented past the key sets the indentation
	}
	if n.blockIndent > 0 && allSpaces >= n.blockIndent {
		toSpaces(line[:max(n.blockIndent, textStart)]) // nothing within the scalar's own indentation is text
		return true
	}
	isBlankLine := allSpaces == len(line)
	n.inBlockScalar = isBlankLine
	return false
}

// lineEntry tracks the "key: value" entry of the line that is being scanned.
type lineEntry struct {
	keyStart int  // index of the first token after the line's dashes, which is a key if ':' follows; or -1
	inValue  bool // the scan is past the key, or the line continues a plain scalar
}

// tokens repairs a line of YAML after its indentation, and returns it. No-break spaces between tokens become
// ordinary spaces, while those inside a scalar are data and stay. JSON's surrogate pair escapes in double
// quotes, which YAML rejects, become characters.
//
// Scalars and brackets can span lines, so n carries those that are open from one line to the next.
func (n *normalizer) tokens(line []rune, indent int) []rune {
	var pairs []int // indexes of surrogate pair escapes

	continuesPlainScalar := n.inPlainScalar && n.flowDepth == 0 // an unquoted scalar, outside brackets
	entry := lineEntry{keyStart: -1, inValue: continuesPlainScalar}
	for i := indent; i < len(line); i++ {
		switch r := line[i]; {
		case n.openQuote == '"' && r == '\\':
			if _, ok := surrogatePair(line[i:]); ok {
				pairs = append(pairs, i)
			}
			i++ // skip the escaped rune, which may be a quote
		case n.openQuote != 0: // inside a quoted scalar
			if r == n.openQuote { // a doubled apostrophe closes the scalar and opens it again
				n.openQuote = 0
			}
		case isBlank(r): // a run of white space, which is repaired unless it is inside a plain scalar
			end := skip(line, i, isBlank)
			startsScalarText := i == indent && continuesPlainScalar
			if !startsScalarText && n.endsToken(line[end:]) {
				toSpaces(line[i:end])
			}
			i = end - 1 // the loop resumes at end
		case r == '#' && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t'): // a comment, to the end of the line
			n.inPlainScalar = false
			i = len(line)
		default: // nothing to repair, but it may start or end a scalar
			i = n.followSyntax(line, i, &entry)
		}
	}
	return replacePairs(line, pairs)
}

// followSyntax updates the scanner's state for line[i], a rune that is not white space, quoted or in a comment.
// It returns the index of the last rune that it consumed.
//
// The state says whether a plain (unquoted) scalar is open, how many brackets are open, and the column of the
// latest key or list dash (n.parentColumn), past which a later line must be indented to continue a scalar.
func (n *normalizer) followSyntax(line []rune, i int, entry *lineEntry) int {
	r := line[i]
	blankFollows := i+1 == len(line) || isBlank(line[i+1]) // an indicator such as ':' needs a space after it
	inBrackets := n.flowDepth > 0
	switch {
	case r == ':' && inBrackets && (blankFollows || !n.inPlainScalar): // ends a key, as in {a: 1} or {"a":1}
		n.inPlainScalar = false
	case r == ':' && !inBrackets && blankFollows && !entry.inValue: // ends the key of a "key: value" line
		n.inPlainScalar = false
		if entry.keyStart >= 0 {
			entry.inValue = true
			n.parentColumn = entry.keyStart
		} else { // no key precedes it: this is the value of an explicit "? key" on an earlier line
			n.parentColumn = i
		}
	case inBrackets && (r == ',' || r == ']' || r == '}'): // ends an item in brackets
		n.inPlainScalar = false
		if r != ',' {
			n.flowDepth--
		}
	case n.inPlainScalar: // part of a plain scalar
	case (r == '-' || r == '?') && blankFollows && !inBrackets: // starts a list item or an explicit key
		n.parentColumn = i
	default: // starts a scalar, a bracket, an anchor, an alias or a tag
		if entry.keyStart < 0 {
			entry.keyStart = i // the line's first such token is its key, if a ':' follows
		}
		return n.startNode(line, i)
	}
	return i
}

// endsToken reports whether the blanks before rest separate tokens, as opposed to two words of a
// plain scalar.
func (n *normalizer) endsToken(rest []rune) bool {
	if !n.inPlainScalar || len(rest) == 0 || rest[0] == '#' {
		return true
	}
	return n.flowDepth > 0 && strings.ContainsRune(",]}", rest[0])
}

// startNode handles the first rune of a node and returns the index of the last rune that it consumed.
func (n *normalizer) startNode(line []rune, i int) int {
	word := func() int { // an anchor, tag, alias or block scalar header
		return skip(line, i+1, func(r rune) bool { return !isBlank(r) && !strings.ContainsRune(",:]}", r) })
	}
	switch r := line[i]; {
	case r == '"', r == '\'':
		n.openQuote = r
	case r == '[', r == '{':
		n.flowDepth++
	case r == '&', r == '!', r == '*':
		return word() - 1
	case r == '|', r == '>':
		n.inBlockScalar, n.blockIndent = true, 0
		header := line[i:word()]
		if at := slices.IndexFunc(header, func(r rune) bool { return '1' <= r && r <= '9' }); at >= 0 {
			n.blockIndent = max(n.parentColumn, 0) + int(header[at]-'0')
		}
		return i + len(header) - 1
	case i == 0 && string(line[:word()]) == "---":
		return len("---") - 1
	default:
		n.inPlainScalar = true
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
