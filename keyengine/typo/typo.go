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
	i := slices.IndexFunc(known, func(k string) bool { return strings.HasPrefix(k, word) })
	if i >= 0 && len(word) >= minPrefix {
		return known[i]
	}
	least := max(2, min(len(word), maxWord)/3) + 1
	for _, k := range known {
		if d := distance(strings.ToLower(word), strings.ToLower(k)); d < least {
			best, least = k, d
		}
	}
	return best
}

// distance returns the Damerau-Levenshtein distance (optimal string alignment) between a and b, or
// maxWord if either is longer than maxWord.
func distance(a, b string) int {
	if len(a) > maxWord || len(b) > maxWord {
		return maxWord
	}
	// The last three rows of the usual table: row[j] is the distance between a[:i+1] and b[:j].
	prev2 := make([]int, len(b)+1)
	prev := make([]int, len(b)+1)
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		prev2, prev, row = prev, row, prev2
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			row[j+1] = min(prev[j+1]+1, row[j]+1, prev[j]+cost)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] { // two adjacent letters are swapped
				row[j+1] = min(row[j+1], prev2[j-1]+1)
			}
		}
	}
	return row[len(b)]
}
