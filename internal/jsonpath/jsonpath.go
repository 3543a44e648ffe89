// Package jsonpath looks up values in decoded JSON.
package jsonpath

import (
	"encoding/base64"
	"strconv"
	"strings"
)

// At returns the value at a dotted path in decoded JSON, such as Tags.0.TagKey. The path element
// "#" yields the length of a list, or the size in bytes of a base64 blob.
func At(v any, path string) (any, bool) {
	for part := range strings.SplitSeq(path, ".") {
		switch x := v.(type) {
		case map[string]any:
			var ok bool
			if v, ok = x[part]; !ok {
				return nil, false
			}
		case []any:
			if part == "#" {
				v = float64(len(x))
				continue
			}
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(x) {
				return nil, false
			}
			v = x[i]
		case string:
			blob, err := base64.StdEncoding.DecodeString(x)
			if part != "#" || err != nil {
				return nil, false
			}
			v = float64(len(blob))
		default:
			return nil, false
		}
	}
	return v, true
}
