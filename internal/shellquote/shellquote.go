// Package shellquote quotes the commands that Meridian prints, so that a shell reads back the same arguments.
package shellquote

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Join returns words as one line that a person can paste into a shell.
func Join(words ...string) string { return OneLine(Script(words...)) }

// plain matches a word that needs no quotes. zsh expands a leading "=".
var plain = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// Script is like [Join], for text that a program passes to a shell. It leaves control characters as they are, because
// older versions of dash cannot read their escapes.
func Script(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = word
		if !plain.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}

// OneLine turns a result of [Script] into that of [Join]. Each character that a terminal would not show as it is
// moves out of its single quotes, and into an escape such as $'\n'.
func OneLine(script string) string {
	var line strings.Builder
	for script != "" {
		r, size := utf8.DecodeRuneInString(script)
		switch {
		case r == '\n':
			line.WriteString(`'$'\n''`)
		case r == utf8.RuneError && size == 1, unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			line.WriteString(`'$'`)
			for _, b := range []byte(script[:size]) {
				fmt.Fprintf(&line, `\%03o`, b)
			}
			line.WriteString(`''`)
		default:
			line.WriteRune(r)
		}
		script = script[size:]
	}
	return line.String()
}

var word = regexp.MustCompile(`[^\s"'=;&|()<>]+`)

// Words returns the parts of a shell command that may name files. It splits at spaces, quotes, operators and "=".
func Words(command string) []string { return word.FindAllString(command, -1) }
