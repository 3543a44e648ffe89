package cli

import (
	"io"
	"os"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// terminal returns the file descriptor of stdout, if it is a terminal.
func (a *app) terminal() (fd int, ok bool) { return terminalOf(a.rawOut) }

// terminalOf returns the file descriptor of w, if it is a terminal.
func terminalOf(w io.Writer) (fd int, ok bool) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0, false
	}
	return int(f.Fd()), true
}

// width returns the output width in columns: requested if positive, else the terminal's width,
// $COLUMNS, or 120.
func (a *app) width(requested int) int {
	if requested > 0 {
		return requested
	}
	if fd, ok := a.terminal(); ok {
		if n, _, err := term.GetSize(fd); err == nil && n > 0 {
			return n
		}
	}
	if n, err := strconv.Atoi(a.env("COLUMNS")); err == nil && n > 0 {
		return min(n, 1000)
	}
	return 120
}

// useColor reports whether stdout is a terminal and the environment has not disabled color.
func (a *app) useColor() bool {
	_, ok := a.terminal()
	return ok && a.env("NO_COLOR") == "" && a.env("TERM") != "dumb"
}

// colorOut returns the writer for a diagram destined for w. Colors are control sequences, so a
// colored diagram bypasses a.out and escapes its own text.
func (a *app) colorOut(w io.Writer) (_ io.Writer, color bool) {
	if w == a.out && a.useColor() {
		return a.rawOut, true
	}
	return w, false
}

// foldRows wraps what follows the first word of each row, and indents the continuation to where that began.
func foldRows(table string, width int) string {
	var b strings.Builder
	for row := range strings.Lines(table) {
		_, rest, _ := strings.Cut(row, " ")
		column := len(row) - len(strings.TrimLeft(rest, " "))
		line := row[:column-1] // each word adds the space before it
		for i, word := range strings.Fields(rest) {
			if i > 0 && utf8.RuneCountInString(line+" "+word) > width {
				b.WriteString(line + "\n")
				line = strings.Repeat(" ", column-1)
			}
			line += " " + word
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}
