package clients

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Tally counts a checker's violations by operation. A verdict describes only the first violation, and what they all
// have in common often points to the cause.
type Tally map[string]int

// Add counts one violation.
func (t *Tally) Add(operation string) {
	if *t == nil {
		*t = Tally{}
	}
	(*t)[operation]++
}

// String returns the total and the commonest operations, such as "9 violations (5 DisableKey, 4 TagResource)". It
// returns "" for a single violation, which its verdict describes.
func (t Tally) String() string {
	const maxNamed = 4
	operations := sortedKeys(t)
	slices.SortStableFunc(operations, func(a, b string) int { return cmp.Compare(t[b], t[a]) })
	var parts []string
	total, others := 0, 0
	for i, operation := range operations {
		total += t[operation]
		if i < maxNamed {
			parts = append(parts, fmt.Sprint(t[operation], " ", operation))
		} else {
			others += t[operation]
		}
	}
	if total <= 1 {
		return ""
	}
	if others > 0 {
		parts = append(parts, fmt.Sprint(others, " more"))
	}
	return fmt.Sprintf("%d violations (%s)", total, strings.Join(parts, ", "))
}
