package responsepath

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/typo"
)

// CheckValue returns an error if the field at path can never equal want, a decoded JSON value whose strings may have
// wildcards. It leaves an impossible path to [Check].
func CheckValue(operation, path string, want any) error {
	t := typeAt(responseType(operation), Canonical(operation, path))
	if t == nil {
		return nil
	}
	return checkValue(t, want)
}

func checkValue(t reflect.Type, want any) error {
	switch want := want.(type) {
	case nil:
		return errors.New("a response omits a field that has no value, so use `absent` or `exists`")
	case bool:
		if t.Kind() == reflect.Bool {
			return nil
		}
	case float64:
		if reflect.Zero(t).CanInt() {
			return nil
		}
	case string:
		if t.Kind() == reflect.String {
			return checkEnum(strings.Fields(enums[t.Name()]), want)
		}
		if t == blobType {
			return checkBlob(want)
		}
	case []any:
		if t.Kind() == reflect.Slice && t != blobType {
			return checkElements(t.Elem(), want)
		}
	case map[string]any:
		if t.Kind() == reflect.Struct || t.Kind() == reflect.Map {
			return checkFields(t, want)
		}
	}
	return errors.New("write " + syntaxOf(t))
}

// checkEnum checks a string against the values of an enumeration. Without values, any string is possible.
func checkEnum(values []string, want string) error {
	matches := func(value string) bool { return MatchWildcard(value, want) }
	if len(values) == 0 || slices.ContainsFunc(values, matches) {
		return nil
	}
	if near := typo.Nearest(want, values); near != "" {
		return fmt.Errorf("did you mean %s?", near)
	}
	return errors.New("write one of " + strings.Join(values, ", "))
}

// MatchWildcard reports whether text matches want, in which "…" matches any sequence of
// characters.
func MatchWildcard(text, want string) bool {
	parts := strings.Split(want, "…")
	last := len(parts) - 1
	text, ok := strings.CutPrefix(text, parts[0])
	if !ok || last == 0 {
		return ok && text == ""
	}
	for _, part := range parts[1:last] {
		_, text, ok = strings.Cut(text, part)
		if !ok {
			return false
		}
	}
	return strings.HasSuffix(text, parts[last])
}

func checkBlob(want string) error {
	_, err := base64.StdEncoding.DecodeString(want)
	if err == nil || strings.Contains(want, "…") {
		return nil
	}
	return errors.New("write " + syntaxOf(blobType))
}

func checkElements(t reflect.Type, want []any) error {
	for _, element := range want {
		if err := checkValue(t, element); err != nil {
			return err
		}
	}
	return nil
}

func checkFields(t reflect.Type, want map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		field := child(t, name)
		if field == nil {
			return fmt.Errorf("there is no field %s%s", name, typo.Hint(name, childNames(t)))
		}
		if err := checkValue(field, want[name]); err != nil {
			return fmt.Errorf("for %s, %w", name, err)
		}
	}
	return nil
}

// syntaxOf describes how a scenario spells a value of type t.
func syntaxOf(t reflect.Type) string {
	if t == blobType {
		return "bytes, as in text:hello, or base64"
	}
	switch t.Kind() {
	case reflect.Bool:
		return "true or false, without quotes"
	case reflect.String:
		return "a string, in double quotes"
	case reflect.Slice:
		return "a JSON list, or select an element with .0"
	case reflect.Struct, reflect.Map:
		return "a JSON object, or select one of its fields"
	}
	return "a number, without quotes"
}
