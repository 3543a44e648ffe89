package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// A statement is one line of a file, or the lines that a bracketed value such as a policy extends over.
type statement struct {
	line  int      // number of the first line
	lines []string // trimmed, without the blank lines and comments inside a value

	err     error // why the statement cannot be parsed
	errLine int
}

// text returns the statement as one line, except that a request keeps its line breaks, which shorthand needs.
func (s statement) text() string {
	verb, _, _ := strings.Cut(strings.TrimLeft(strings.TrimPrefix(s.lines[0], "ask "), " "), " ")
	if startsRequest(verb) {
		return strings.Join(s.lines, "\n")
	}
	return strings.Join(s.lines, " ")
}

// oneLine replaces the line breaks in the text of a request with spaces.
func oneLine(text string) string { return strings.ReplaceAll(text, "\n", " ") }

// heading returns the statement as a transcript shows it, without its inner lines.
func (s statement) heading() string {
	if len(s.lines) <= 2 {
		return oneLine(s.text())
	}
	return s.lines[0] + " … " + s.lines[len(s.lines)-1]
}

func (s *statement) fail(line int, err error) {
	if s.err == nil {
		s.errLine, s.err = line, err
	}
}

// valueVerbs start the statements that can have a JSON value. Elsewhere, as in a title, a bracket is plain text.
var valueVerbs = [...]string{"in", "ask", "import", "expect", "check", "wait", "hold"}

// splitStatements divides a file into statements. One whose bracket is never closed ends before the next line that
// starts with a keyword, so that the mistake causes a single error.
func splitStatements(text string) (all []*statement) {
	var current *statement
	var open brackets
	finish := func() {
		if open.depth > 0 {
			current.fail(open.line, fmt.Errorf("unbalanced quote or bracket: the %c that opens here is never closed",
				open.outermost))
		}
		open = brackets{}
	}

	for i, line := range strings.Split(text, "\n") {
		n := i + 1
		line = strings.TrimSpace(textfile.NormalizeSpaces(line))
		tooLong := len(line) > maxLine
		if !tooLong && (line == "" || line[0] == '#') {
			continue
		}
		verb, _, _ := strings.Cut(line, " ")
		continues := open.depth > 0 && !slices.Contains(verbs[:], verb) && !faultspec.IsFirstWord(verb)
		if !continues {
			finish()
			current = &statement{line: n}
			all = append(all, current)
		}
		current.lines = append(current.lines, line)
		if tooLong {
			current.fail(n, fmt.Errorf("the line is larger than the limit of %d KiB: shorten it", maxLine>>10))
		}
		if continues || slices.Contains(valueVerbs[:], verb) {
			if err := open.scan(n, line); err != nil {
				current.fail(n, err)
			}
		}
	}
	finish()
	return all
}

// brackets tracks the brackets and braces outside of quotes, by the rules of language.Split.
type brackets struct {
	depth     int
	outermost rune
	line      int // where outermost opened
}

// scan counts the brackets of line n. A quote must end on its line.
func (b *brackets) scan(n int, line string) error {
	quoted, escaped := false, false
	for _, r := range line {
		switch {
		case escaped:
			escaped = false
		case r == '"':
			quoted = !quoted
		case quoted:
			escaped = r == '\\'
		case r == '[' || r == '{':
			if b.depth == 0 {
				b.outermost, b.line = r, n
			}
			b.depth++
		case r == ']' || r == '}':
			b.depth--
		}
	}
	if quoted {
		return errors.New(`unbalanced quote or bracket: a " is not closed on this line`)
	}
	return nil
}
