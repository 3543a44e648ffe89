package scenario

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/tools/shorthand"
	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// fieldType returns the type of a request's field, or nil if the operation or the field is unknown.
func fieldType(operation, name string) reflect.Type {
	op, ok := kmsapi.Lookup(operation)
	if !ok {
		return nil
	}
	field, _ := reflect.TypeOf(op.New()).Elem().FieldByName(name)
	return field.Type
}

// parseFields adds the leading Field=value words to the request, and returns the remaining words. It only collects
// shorthand, because later lines decide whether that is expanded.
func (c *requestAction) parseFields(words []string) ([]string, error) {
	if _, err := language.Fields(c.operation, c.input, nil); err != nil { // an unknown operation
		return nil, err
	}
	for len(words) > 0 && strings.Contains(words[0], "=") {
		if _, err := language.Fields(c.operation, c.input, words[:1]); err != nil {
			return nil, err
		}
		c.fields = append(c.fields, words[0])
		name, value, _ := strings.Cut(words[0], "=")
		words = words[1:]

		delete(c.shorthand, name) // the last value of a repeated field counts
		t := fieldType(c.operation, name)
		if !shorthand.Applies(t) || json.Valid([]byte(value)) {
			continue
		}
		c.shorthand[name] = []string{value}
		for len(words) > 0 && continuesList(t, value, words[0]) {
			c.shorthand[name] = append(c.shorthand[name], words[0])
			words = words[1:]
		}
	}
	return words, nil
}

// continuesList reports whether word is another entry of a list of type t, whose first entry is first. The AWS CLI
// separates entries with spaces.
func continuesList(t reflect.Type, first, word string) bool {
	if !shorthand.IsList(t) || strings.HasPrefix(first, "[") {
		return false
	}
	name, _, isPair := strings.Cut(word, "=")
	if t.Elem().Kind() == reflect.Struct {
		_, isField := t.Elem().FieldByName(strings.TrimPrefix(name, "{"))
		return isField
	}
	return !isPair && word != "as" && word != "with"
}

// expandShorthand replaces the shorthand in the request with the values that it stands for. A scenario can send a
// malformed request on purpose: one that expects SerializationException is sent as it is written.
func (c *requestAction) expandShorthand() error {
	if slices.Contains(c.expectedCodes, kmsapi.SerializationException) {
		clear(c.shorthand)
	}
	for _, name := range slices.Sorted(maps.Keys(c.shorthand)) {
		t := fieldType(c.operation, name)
		v, err := parseShorthand(c.shorthand[name], t)
		switch {
		case err == nil:
			c.input[name] = v
		case slices.Contains(c.expectedCodes, language.Unavailable): // no node may ever read the value
			delete(c.shorthand, name)
		default:
			return fmt.Errorf("%s must be JSON or %s: %w", name, shorthand.Form(t), err)
		}
	}
	return nil
}

// parseShorthand parses the words of one field. Only a list has several.
func parseShorthand(words []string, t reflect.Type) (any, error) {
	if len(words) == 1 && language.IsVariable(words[0]) { // its type is known only when the step runs
		return words[0], nil
	}
	if !shorthand.IsList(t) {
		return shorthand.Parse(words[0], t)
	}
	list := []any{}
	for _, word := range words {
		entries, err := shorthand.Parse(strings.TrimSuffix(word, ","), t)
		if err != nil {
			return nil, err
		}
		list = append(list, entries.([]any)...)
	}
	return list, nil
}

// resolveInput returns the request's fields with the values of their variables. A variable that holds a string is
// shorthand for a list of one entry.
func (c *requestAction) resolveInput(vars map[string]any) map[string]any {
	input := language.Resolve(c.input, vars).(map[string]any)
	for name := range c.shorthand {
		if text, isText := input[name].(string); isText && shorthand.IsList(fieldType(c.operation, name)) {
			input[name] = []any{text}
		}
	}
	return input
}

// checkFieldVariables verifies that every variable in the request's fields is defined.
func (p *parser) checkFieldVariables(c *requestAction) error {
	values := []any{c.input}
	for _, words := range c.shorthand {
		values = append(values, strings.Join(words, " "))
	}
	return p.checkVariables(values)
}
