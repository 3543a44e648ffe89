package view

import (
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/meridian-kms/meridian/internal/escape"
)

// Table aligns rows in columns. Tabs in a row's format separate its cells. The arguments are
// escaped, so a value cannot add a cell or a row.
func Table(write func(row func(format string, args ...any))) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	write(func(format string, args ...any) { fmt.Fprintln(w, escape.Sprintf(format, args...)) })
	_ = w.Flush() // a Builder takes everything
	return b.String()
}

// first returns the first elements of a list, and a line that says how many are left out. 0: no limit.
func first[T any](list []T, limit int) ([]T, string) {
	more := len(list) - limit
	if limit <= 0 || more <= 0 {
		return list, ""
	}
	return list[:limit], fmt.Sprintf("  and %d more: --limit 0 shows all, and so does -o json\n", more)
}

// Count writes a number of things in words.
func Count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// orDash writes a value, or a dash for none.
func orDash[T comparable](v T) string {
	var none T
	if v == none {
		return "-"
	}
	return fmt.Sprint(v)
}
