// Package typo suggests spelling corrections for "did you mean" hints.
package typo

import (
	"slices"
	"strings"
)

// maxWord is the maximum length, in bytes, of words that are compared by edit distance.
const maxWord = 64

// minPrefix is the minimum length at which input counts as an abbreviation of a known word.
const minPrefix = 3

// Hint returns "; did you mean X?" to append to an error about an unknown word, or "" if no known
// word is similar.
func Hint(word string, known []string) string {
	if near := Nearest(word, known); near != "" {
		return "; did you mean " + near + "?"
	}
	return ""
}

// Nearest returns the first known word that starts with word or, failing that, the known word with
// the smallest edit distance. It returns "" if none is close enough.
func Nearest(word string, known []string) (best string) {
	length := len(strings.TrimLeft(word, "-")) // all flags have the dashes in common
	i := slices.IndexFunc(known, func(k string) bool { return strings.HasPrefix(k, word) })
	if i >= 0 && length >= minPrefix {
		return known[i]
	}
	least := maxEdits(length) + 1
	for _, k := range known {
		if d := distance(strings.ToLower(word), strings.ToLower(k)); d < least {
			best, least = k, d
		}
	}
	return best
}

// maxEdits returns the number of typing mistakes to allow in a word of the given length. With more, a short word
// would match unrelated ones, as "cut" does "up".
func maxEdits(length int) int {
	switch {
	case length < 3:
		return 0
	case length < 8:
		return 1
	case length < 16:
		return 2
	}
	return 3
}

// distance returns the Damerau-Levenshtein distance (optimal string alignment) between a and b, or
// maxWord if either is longer than maxWord.
func distance(a, b string) int {
	if len(a) > maxWord || len(b) > maxWord {
		return maxWord
	}
	// Keep the last three rows of the usual table. row[j] is the distance between a[:i] and b[:j], and prev
	// and prev2 are the rows for i-1 and i-2.
	prev2 := make([]int, len(b)+1)
	prev := make([]int, len(b)+1)
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		prev2, prev, row = prev, row, prev2 // the new row reuses the oldest one's memory
		row[0] = i
		for j := 1; j <= len(b); j++ {
			deletion := prev[j] + 1
			insertion := row[j-1] + 1
			substitution := prev[j-1]
			if a[i-1] != b[j-1] {
				substitution++
			}
			row[j] = min(deletion, insertion, substitution)
			lastTwoSwapped := i >= 2 && j >= 2 && a[i-1] == b[j-2] && a[i-2] == b[j-1]
			if lastTwoSwapped {
				row[j] = min(row[j], prev2[j-2]+1)
			}
		}
	}
	return row[len(b)]
}
