// Package truncate shortens text without splitting a character.
package truncate

import "unicode/utf8"

// Bytes returns s if it has at most limit bytes. Otherwise it returns the characters that fit, followed by mark.
func Bytes(s string, limit int, mark string) string {
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit] + mark
}

// Columns shortens a line to width runes, of which the last is then an ellipsis.
func Columns(line string, width int) string {
	if utf8.RuneCountInString(line) <= width {
		return line
	}
	return string([]rune(line)[:max(width-1, 0)]) + "…"
}
