package view

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/meridian-kms/meridian/internal/truncate"
)

// maxColumnWidth is the maximum width of a column in runes. Longer values are truncated.
const maxColumnWidth = 34

// diffMark prefixes a row whose values differ.
const diffMark = "≠ "

// writeColumns renders rows as aligned columns. A row without values is a section heading.
func writeColumns(b *strings.Builder, table []Row) {
	first, widths := 0, []int(nil)
	for _, r := range table {
		if len(r.Values) == 0 {
			continue
		}
		first = max(first, utf8.RuneCountInString(r.Name))
		for i, v := range r.Values {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			for line := range strings.SplitSeq(v, "\n") {
				widths[i] = max(widths[i], min(utf8.RuneCountInString(line), maxColumnWidth))
			}
		}
	}
	for _, r := range table {
		if len(r.Values) == 0 {
			fmt.Fprintf(b, "%s\n", r.Name)
			continue
		}
		r.write(b, first, widths)
	}
}

// write renders one table row: its name, marked if the values differ, and then each value padded to
// its column's width. Values with newlines continue on further lines, where the name is blank.
func (r *Row) write(b *strings.Builder, nameWidth int, widths []int) {
	cells, height := make([][]string, len(r.Values)), 1
	for i, v := range r.Values {
		if v == "" && r.Kind != "" { // an unset property; header rows have no Kind
			v = "-"
		}
		cells[i] = strings.Split(v, "\n")
		height = max(height, len(cells[i]))
	}
	for n := range height {
		line := strings.Repeat(" ", nameWidth+len([]rune(diffMark)))
		if n == 0 {
			line = "  " + pad(r.Name, nameWidth)
			if r.Differ {
				line = diffMark + pad(r.Name, nameWidth)
			}
		}
		for i := range cells {
			text := ""
			if n < len(cells[i]) {
				text = cells[i][n]
			}
			line += "  " + pad(truncate.Columns(text, maxColumnWidth), widths[i])
		}
		fmt.Fprintf(b, "%s\n", strings.TrimRight(line, " "))
	}
}

func pad(s string, width int) string {
	return s + strings.Repeat(" ", max(0, width-utf8.RuneCountInString(s)))
}
