package language

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/internal/typo"
)

// Split splits a line at spaces and tabs, except inside double quotes, brackets or braces.
func Split(line string) ([]string, error) {
	var words []string
	var word strings.Builder
	depth := 0
	quoted := false
	escaped := false
	for _, r := range line {
		switch {
		case escaped:
			escaped = false
		case quoted && r == '\\':
			escaped = true
		case r == '"':
			quoted = !quoted
		case quoted:
		case r == '[' || r == '{':
			depth++
		case r == ']' || r == '}':
			depth--
		case (r == ' ' || r == '\t') && depth <= 0:
			if word.Len() > 0 {
				words = append(words, word.String())
				word.Reset()
			}
			continue
		}
		word.WriteRune(r)
	}
	if quoted || depth != 0 {
		return nil, fmt.Errorf("unbalanced quote or bracket")
	}
	if word.Len() > 0 {
		words = append(words, word.String())
	}
	return words, nil
}

// Unknown returns an error for an unrecognized word. The error suggests the closest known word, or
// lists all known words if none is close.
func Unknown(kind, word string, known []string) error {
	if near := typo.Nearest(word, known); near != "" {
		return fmt.Errorf("unknown %s %q; did you mean %q?", kind, word, near)
	}
	return fmt.Errorf("unknown %s %q; valid values: %s", kind, word, strings.Join(known, ", "))
}
