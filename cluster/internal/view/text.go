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
	_ = w.Flush() // writes to a strings.Builder cannot fail
	return b.String()
}

// limitRows returns the first limit elements of list, and a footer line that counts the omitted
// ones. A limit of 0 keeps all elements.
func limitRows[T any](list []T, limit int) ([]T, string) {
	more := len(list) - limit
	if limit <= 0 || more <= 0 {
		return list, ""
	}
	return list[:limit], fmt.Sprintf("  and %d more: use --limit 0 or -o json to show all\n", more)
}

// Count formats a number with a pluralized noun, such as "1 key" or "2 keys".
func Count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// orDash formats v, or returns "-" for the zero value.
func orDash[T comparable](v T) string {
	var none T
	if v == none {
		return "-"
	}
	return fmt.Sprint(v)
}
