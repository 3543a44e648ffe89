package shorthand

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// This file rejects unquoted text that its author may have meant as syntax: as two entries, a comment or an escape.
// Sending it as a value would change the request without an error.

// AmbiguityError is the type of this file's errors.
type AmbiguityError string

func (e AmbiguityError) Error() string { return string(e) }

// ErrComment is the error for a comment that follows other text on its line.
const ErrComment AmbiguityError = "a comment needs a line of its own; " +
	"if the # is part of a value, put that in double quotes"

// ErrBackslash is the error for a backslash before a separator.
const ErrBackslash AmbiguityError = "a backslash does not escape a separator; put the value in double quotes"

// commentPattern matches a word that starts with #, other than a final number as in "order #5".
var commentPattern = regexp.MustCompile(`\s#($|\d*\D)`)

// hashWordPattern matches a value of one word that starts with #, as in "color = #fff".
var hashWordPattern = regexp.MustCompile(`^\s*#\S+$`)

// checkUnquoted checks the unquoted name or value that takes up the next n bytes.
func (p *parser) checkUnquoted(n int) error {
	text := strings.TrimRight(p.rest[:n], " \n")
	after := p.rest[len(text):]
	first, _, spansLines := strings.Cut(strings.TrimSpace(text), "\n")
	if spansLines && commentPattern.MatchString(first) {
		return ErrComment
	}
	if spansLines {
		return missingComma(first)
	}

	// If the line ends with a comma or a closing bracket, then the value needs it, so it is not in a comment.
	restOfLine, _, continues := strings.Cut(after, "\n")
	endsWithSyntax := strings.TrimRight(restOfLine, ",]}") != restOfLine
	hasComment := commentPattern.MatchString(text) && !hashWordPattern.MatchString(text)
	if continues && !endsWithSyntax && hasComment {
		return ErrComment
	}

	escapesSeparator := strings.IndexAny(after, ",=") == 0 && strings.HasSuffix(text, `\`)
	continuesLine := strings.HasPrefix(after, "\n") && strings.HasSuffix(text, ` \`) // as in a shell
	if escapesSeparator || continuesLine {
		return ErrBackslash
	}
	return nil
}

// atComment reports whether the next entry starts with #, on a line that does not end the value.
func (p *parser) atComment() bool { return p.startsWith("#") && strings.Contains(p.rest, "\n") }

// atEntryOnNextLine reports whether the line ends here, and the next one starts with an unquoted NAME=.
func (p *parser) atEntryOnNextLine() bool {
	text := p.upTo(valueEnd + `"'`)
	return strings.HasPrefix(text, "\n") && strings.Contains(text, "=")
}

func missingComma(entry string) error {
	return AmbiguityError(fmt.Sprintf("expected a comma at the end of the line, after %.40q", entry))
}

// checkUnbraced checks v, which was written without braces as the named entry of a value of type t. A map then takes
// all the entries that follow, even one that was meant as another field of t. Its first key cannot be one.
func checkUnbraced(t reflect.Type, name, firstKey string, v any) error {
	entries, isObject := v.(map[string]any)
	if !isObject || t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if _, taken := entries[f.Name]; taken && f.Name != firstKey {
			const format = "%s would become an entry of %s; put braces around the value of %[2]s"
			return AmbiguityError(fmt.Sprintf(format, f.Name, name))
		}
	}
	return nil
}
