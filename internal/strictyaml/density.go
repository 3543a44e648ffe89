package strictyaml

import (
	"fmt"
	"strings"
)

// The parser builds a file's whole tree before anything is validated, at about 200 bytes for each value. A file of tiny
// values, such as [0,0,0], would thus take a hundred times its size. Real files have eight or more bytes per value.
const (
	baseValues    = 500_000
	bytesPerValue = 6
)

// checkDensity rejects, without parsing it, a document that has too many values for its size.
func checkDensity(text string) error {
	limit := baseValues + len(text)/bytesPerValue
	values := 0
	for i := range len(text) {
		if !startsValue(text, i) {
			continue
		}
		values++
		if values > limit {
			return fmt.Errorf("line %d: more than %d values, the limit for a file of this size: "+
				"check that it is the right file", 1+strings.Count(text[:i], "\n"), limit)
		}
	}
	return nil
}

// startsValue reports whether text[i] is one of the indicators that precede an item of a list, or a mapping's key or
// value. It also counts those in strings and comments, which are too few to matter.
func startsValue(text string, i int) bool {
	// Besides ASCII's, YAML has line breaks of several bytes.
	beforeSpace := i+1 == len(text) || text[i+1] <= ' ' || text[i+1] == 0xc2 || text[i+1] == 0xe2
	switch text[i] {
	case ',', '[', '{', '?':
		return true
	case '-':
		return beforeSpace
	case ':':
		return beforeSpace || (i > 0 && strings.IndexByte(`"']}`, text[i-1]) >= 0) // as in JSON
	}
	return false
}
