package language

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// Text is the prefix of a literal that is base64-encoded for a blob field, as in
// Plaintext=text:hello.
const Text = "text:"

// Literal parses a value. A "text:" literal becomes a base64 string, valid JSON is decoded, and any
// other word is returned as a string.
func Literal(word string) any {
	if b, ok := strings.CutPrefix(word, Text); ok {
		return base64.StdEncoding.EncodeToString([]byte(Unquote(b)))
	}
	var v any
	if json.Unmarshal([]byte(word), &v) == nil {
		return v
	}
	return word
}

// Unquote unquotes s if it is a valid quoted string and returns it unchanged otherwise.
func Unquote(s string) string {
	if u, err := strconv.Unquote(s); err == nil {
		return u
	}
	return s
}

// variablePattern matches a variable reference with an optional .arn or .id suffix, such as
// $key.arn.
var variablePattern = regexp.MustCompile(`\$[a-zA-Z][a-zA-Z0-9]*(\.(?:arn|id)\b)?`)

// IsVariable reports whether word is a variable name, such as $key, without a .arn or .id suffix.
func IsVariable(word string) bool {
	m := variablePattern.FindStringSubmatch(word)
	return m != nil && m[0] == word && m[1] == ""
}

// ParseSave parses the words after "save", which have the form "$name = PATH".
func ParseSave(words []string) (name, path string, err error) {
	if len(words) != 3 || words[1] != "=" || !IsVariable(words[0]) {
		return "", "", errors.New("usage: save $name = Path.In.Response")
	}
	return words[0], words[2], nil
}

// Resolve returns a copy of v with variables substituted. A string that is exactly one variable
// takes that variable's value, of any type; other strings have variables interpolated.
func Resolve(v any, vars map[string]any) any {
	switch v := v.(type) {
	case string:
		if value, ok := vars[v]; ok {
			return value
		}
		return variablePattern.ReplaceAllStringFunc(v, func(name string) string { return interpolate(name, vars) })
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = Resolve(v[i], vars)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for k := range v {
			out[k] = Resolve(v[k], vars)
		}
		return out
	}
	return v
}

// interpolate returns the text that replaces a variable within a string. If only the part of name
// before a dot is a variable, the rest is literal text. An unknown name is left as it is.
func interpolate(name string, vars map[string]any) string {
	if text, ok := vars[name].(string); ok {
		return text
	}
	base, part, _ := strings.Cut(name, ".")
	if text, ok := vars[base].(string); ok && part != "" {
		return text + "." + part
	}
	return name
}

// Variables returns the names of all variables referenced in v.
func Variables(v any) (names []string) {
	switch v := v.(type) {
	case string:
		for _, name := range variablePattern.FindAllString(v, -1) {
			name, _, _ = strings.Cut(name, ".")
			names = append(names, name)
		}
	case []any:
		for _, e := range v {
			names = append(names, Variables(e)...)
		}
	case map[string]any:
		for _, e := range v {
			names = append(names, Variables(e)...)
		}
	}
	return names
}

// Equal reports whether two decoded JSON values are deeply equal. In the strings of want, "…" is
// a wildcard.
func Equal(v, want any) bool {
	switch want := want.(type) {
	case string:
		text, ok := v.(string)
		return ok && responsepath.MatchWildcard(text, want)
	case []any:
		list, ok := v.([]any)
		return ok && slices.EqualFunc(list, want, Equal)
	case map[string]any:
		fields, ok := v.(map[string]any)
		return ok && maps.EqualFunc(fields, want, Equal)
	}
	return reflect.DeepEqual(v, want)
}

// Show formats v for display. It replaces variable values with their names and truncates the result
// to 200 bytes.
func Show(v any, vars map[string]any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	s := Abbreviate(string(b), vars)
	if u := Unquote(s); !strings.ContainsAny(u, " \t\n") {
		s = u
	}
	return truncate.Bytes(s, 200, "…")
}

// Abbreviate replaces occurrences of variable values in s with the variable names, longest value
// first.
func Abbreviate(s string, vars map[string]any) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(vars)), func(name string) bool {
		text, ok := vars[name].(string)
		return !ok || len(text) < 8 // a short value could match by coincidence
	})
	slices.SortStableFunc(names, func(a, b string) int { return len(vars[b].(string)) - len(vars[a].(string)) })
	for _, name := range names {
		s = strings.ReplaceAll(s, vars[name].(string), name)
	}
	return s
}
