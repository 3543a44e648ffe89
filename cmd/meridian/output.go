package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
)

// escapeOutput makes a.out and a.err escape control characters, so that no command can pass them
// to a terminal by accident. It keeps the original stdout in a.rawOut.
func (a *app) escapeOutput() {
	if a.rawOut == nil {
		a.rawOut, a.out, a.err = a.out, escape.Writer(a.out), escape.Writer(a.err)
	}
}

// colorOut returns the writer for a diagram destined for w. Colors are control sequences, so a
// colored diagram bypasses a.out and escapes its own text.
func (a *app) colorOut(w io.Writer) (_ io.Writer, color bool) {
	if w == a.out && a.useColor() {
		return a.rawOut, true
	}
	return w, false
}

// showScript is like show for shell commands. Unless stdout is a terminal it does not escape
// them, because that would change quoted paths.
func (a *app) showScript(v any, script string) error {
	if _, ok := a.terminal(); ok || a.json {
		return a.show(v, script)
	}
	_, err := fmt.Fprint(a.rawOut, script)
	return err
}

// indent indents every line of a message but the first. Errors can span lines and can quote a
// file or a server; a quoted line must not pass for a message of its own, such as "next: ...".
func indent(message string) string {
	return strings.ReplaceAll(strings.TrimRight(message, "\n"), "\n", "\n  ")
}
