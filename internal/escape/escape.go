// Package escape makes untrusted text safe to display. Descriptions, tags, policies, file contents
// and the error messages of other servers can hold characters that a terminal or a browser would
// interpret.
//
// The unsafe characters are the C0 and C1 controls, DEL, the bidirectional controls, the Unicode
// line and paragraph separators, and bytes that are not UTF-8. They are written as JSON string
// escapes, such as \r and \u001b. Escaped JSON therefore decodes to the same values, so a stream
// can be escaped without knowing whether it carries text or JSON.
//
// Backslashes are left alone. This makes escaping idempotent, but not reversible: programs that
// need exact values should read JSON.
//
// Output is escaped in two places. [Writer] covers a whole stream, but cannot tell a newline in a
// value from the end of a line. Code that puts a value into a line uses [Line] or [Sprintf] too.
package escape

import (
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line escapes a value that must stay on one line of a terminal or a log.
func Line(s string) string { return escape(s, "") }

// Text is like [Line] but keeps newlines and tabs.
func Text(s string) string { return escape(s, "\n\t") }

// escape replaces the characters of s that could disrupt a terminal or a log with backslash escapes,
// except those in keep. They are control characters, bidirectional controls, line and paragraph
// separators, and invalid UTF-8.
func escape(s, keep string) string {
	var b strings.Builder
	copied := 0 // s[:copied] has been written to b
	for i, r := range s {
		if ' ' <= r && r <= '~' {
			continue
		}
		_, size := utf8.DecodeRuneInString(s[i:])
		invalid := r == utf8.RuneError && size == 1
		unsafe := invalid || unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
		if !unsafe || strings.ContainsRune(keep, r) {
			continue
		}
		b.WriteString(s[copied:i])
		copied = i + size
		switch r {
		case '\n':
			b.WriteString(`\n`)
		case '\r':
			b.WriteString(`\r`)
		case '\t':
			b.WriteString(`\t`)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	if copied == 0 {
		return s
	}
	return b.String() + s[copied:]
}

// Sprintf is like [fmt.Sprintf] but applies [Line] to each formatted argument, so only the format
// can start a new line or table cell.
func Sprintf(format string, args ...any) string {
	escaped := make([]any, len(args))
	for i, arg := range args {
		if _, ok := arg.(int); ok { // fmt requires a plain int for a * width
			escaped[i] = arg
		} else {
			escaped[i] = lineFormatter{arg}
		}
	}
	return fmt.Sprintf(format, escaped...)
}

// Fprintf is like [Sprintf] but appends to b.
func Fprintf(b *strings.Builder, format string, args ...any) { b.WriteString(Sprintf(format, args...)) }

type lineFormatter struct{ value any }

func (l lineFormatter) Format(f fmt.State, verb rune) {
	fmt.Fprint(f, Line(fmt.Sprintf(fmt.FormatString(f, verb), l.value)))
}

// Writer returns a writer that applies [Text] to each write and passes it to w in one call. It
// does not buffer: a character split across two writes is escaped as invalid UTF-8.
func Writer(w io.Writer) io.Writer { return writer{w} }

type writer struct{ w io.Writer }

func (w writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.w, Text(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}
