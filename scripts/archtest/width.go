package archtest

import (
	"fmt"
	"io/fs"
	"strings"
	"unicode/utf8"
)

const (
	maxColumns = 120
	tabColumns = 4

	// longLineBudget is the number of lines in the project that may be wider than maxColumns. Lower it when
	// the count falls, and never raise it.
	longLineBudget = 16
)

// longLinesAreRare limits the number of long lines in hand-written Go files other than tests. A long line
// usually does several things, so the count is a cheap measure of density.
func longLinesAreRare(t *Tree) []string {
	count := 0
	for _, p := range t.Packages {
		for _, s := range p.Sources {
			if s.Test || s.Generated {
				continue
			}
			text, err := fs.ReadFile(t.fsys, s.Path)
			if err != nil {
				return []string{err.Error()}
			}
			count += countLongLines(string(text))
		}
	}
	if count <= longLineBudget {
		return nil
	}
	return []string{fmt.Sprintf(
		"%d lines are wider than %d columns, limit is %d: name intermediate values in the lines that you added",
		count, maxColumns, longLineBudget,
	)}
}

func countLongLines(text string) int {
	count := 0
	for line := range strings.SplitSeq(text, "\n") {
		columns := utf8.RuneCountInString(line) + strings.Count(line, "\t")*(tabColumns-1)
		if columns > maxColumns {
			count++
		}
	}
	return count
}
