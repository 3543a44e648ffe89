package faultspec

import (
	"fmt"
	"strings"
	"unicode"
)

// Split splits a line into words. As in a shell, single or double quotes keep a word together, # outside them
// starts a comment, and a backslash escapes the next character.
func Split(line string) (words []string, _ error) {
	var word strings.Builder
	var inWord bool  // a quoted word can be empty
	var open rune    // the quote that has yet to be closed
	var escaped bool // by the previous character
	for i, r := range line + " " {
		switch {
		case escaped:
			word.WriteRune(r)
			escaped = false
		case r == '\\' && escapes(line[i+1:], open):
			escaped = true
			inWord = true
		case open != 0 && r == open:
			open = 0
		case open != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			open = r
			inWord = true
		case r == '#' || unicode.IsSpace(r):
			if inWord {
				words = append(words, word.String())
			}
			if r == '#' {
				return words, nil
			}
			word.Reset()
			inWord = false
		default:
			word.WriteRune(r)
			inWord = true
		}
	}
	if open != 0 {
		return nil, fmt.Errorf("the quote %c is not closed", open)
	}
	return words, nil
}

// escapes reports whether a backslash before rest is an escape, inside the quote open or, if that is 0, outside any.
func escapes(rest string, open rune) bool {
	if rest == "" || open == '\'' {
		return false
	}
	return open == 0 || strings.ContainsAny(rest[:1], "\"\\$`")
}

// quote returns text as one word for [Split].
func quote(text string) string {
	if !strings.ContainsAny(text, `'"#\`) && !strings.ContainsFunc(text, unicode.IsSpace) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'"'"'`) + "'"
}
