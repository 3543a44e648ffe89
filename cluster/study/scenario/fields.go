package scenario

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/internal/shorthand"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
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
func (ra *requestAction) parseFields(words []string) ([]string, error) {
	if _, err := language.Fields(ra.operation, ra.input, nil); err != nil { // an unknown operation
		return nil, err
	}
	for len(words) > 0 && strings.Contains(words[0], "=") {
		field := oneLine(words[0])
		if _, err := language.Fields(ra.operation, ra.input, []string{field}); err != nil {
			return nil, err
		}
		ra.fields = append(ra.fields, field)
		name, value, _ := strings.Cut(words[0], "=")
		words = words[1:]

		delete(ra.shorthand, name) // the last value of a repeated field counts
		t := fieldType(ra.operation, name)
		severalStrings := strings.HasPrefix(value, `"`) && len(words) > 0 && continuesList(t, value, words[0])
		if !isShorthand(name, t, value) && !severalStrings {
			continue
		}
		ra.shorthand[name] = []string{value}
		for len(words) > 0 && continuesList(t, value, words[0]) {
			ra.shorthand[name] = append(ra.shorthand[name], words[0])
			words = words[1:]
		}
	}
	return words, nil
}

var timestampType = reflect.TypeFor[*kmsapi.Timestamp]()

// isShorthand reports whether the value of a field of type t is written as for the AWS CLI instead of the API.
func isShorthand(name string, t reflect.Type, value string) bool {
	switch {
	case name == "Policy":
		_, isQuoted := quotedJSON(value)
		return isQuoted
	case t == timestampType:
		_, err := parseDate(value)
		return err == nil
	}
	return shorthand.Applies(t) && !json.Valid([]byte(value))
}

// unquoteShell removes the single quotes with which a shell protects a whole word.
func unquoteShell(word string) string {
	if len(word) < 2 || word[0] != '\'' || word[len(word)-1] != '\'' {
		return word
	}
	inner := word[1 : len(word)-1]
	if !json.Valid([]byte(inner)) && strings.Contains(inner, "'") { // as in 'a'='b'
		return word
	}
	return inner
}

// quotedJSON removes a shell's single quotes from a JSON object or list, and reports whether word is one.
func quotedJSON(word string) (string, bool) {
	text := unquoteShell(word)
	isCompound := strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
	return text, text != word && isCompound && json.Valid([]byte(text))
}

// parseDate parses an ISO 8601 date, with or without a time. The default time zone is UTC.
func parseDate(word string) (date time.Time, err error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly} {
		date, err = time.Parse(layout, word)
		if err == nil {
			break
		}
	}
	return date, err
}

// continuesList reports whether word is another entry of a list of type t, whose first entry is first. The AWS CLI
// separates entries with spaces.
func continuesList(t reflect.Type, first, word string) bool {
	if !shorthand.IsList(t) || strings.HasPrefix(first, "[") || strings.HasPrefix(word, "#") {
		return false
	}
	name, _, isPair := strings.Cut(word, "=")
	if t.Elem().Kind() == reflect.Struct {
		_, isField := t.Elem().FieldByName(strings.Trim(name, "{'"))
		return isField
	}
	return !isPair && word != "as" && word != "with"
}

// expandShorthand replaces the shorthand in the request with the values that it stands for. A scenario can send a
// malformed request on purpose: a value whose rejection it expects is sent as it is written.
func (ra *requestAction) expandShorthand() error {
	if slices.Contains(ra.expectedCodes, kmsapi.SerializationException) {
		clear(ra.shorthand)
		return nil
	}
	for _, field := range ra.fields {
		name, value, _ := strings.Cut(field, "=")
		if ra.shorthand[name] == nil || namesFile(value) {
			if err := checkLiteral(name+"=", value); err != nil {
				return err
			}
		}
	}
	if slices.Contains(ra.expectedCodes, kmsapi.MalformedPolicyDocumentException) {
		delete(ra.shorthand, "Policy")
	}
	for _, name := range slices.Sorted(maps.Keys(ra.shorthand)) {
		t := fieldType(ra.operation, name)
		v, err := parseShorthand(ra.shorthand[name], t)
		_, isAmbiguous := errors.AsType[shorthand.AmbiguityError](err)
		switch {
		case err == nil:
			ra.input[name] = v
		case slices.Contains(ra.expectedCodes, language.Unavailable) && !isAmbiguous: // no node may ever read the value
			delete(ra.shorthand, name)
		default:
			return fmt.Errorf("%s must be JSON or %s: %w", name, shorthand.Form(t), err)
		}
	}
	return nil
}

// checkLiteral rejects a value that a shell or the AWS CLI would replace, and that a scenario would take literally.
// The error has the right form, after prefix.
func checkLiteral(prefix, value string) error {
	text, isText := strings.CutPrefix(value, language.Text)
	switch {
	case namesFile(value):
		return fmt.Errorf("a scenario reads no files: write the contents after %s, "+
			`as text:"CONTENTS" for bytes, or put double quotes around a URL`, prefix)
	case strings.HasPrefix(text, "'"):
		return fmt.Errorf("single quotes would be part of the value: write %s%s%q",
			prefix, strings.TrimSuffix(value, text), strings.Trim(text, "'"))
	case isText && len(language.Variables(text)) > 0:
		return fmt.Errorf("a variable does not expand after text: write %s$name for one that was saved from a blob, "+
			"or %s%s for these very bytes", prefix, prefix, language.Literal(value))
	}
	return nil
}

// parseShorthand parses the words of one field. Only a list has several.
func parseShorthand(words []string, t reflect.Type) (any, error) {
	text, isQuoted := quotedJSON(words[0])
	switch {
	case len(words) > 1:
	case t == timestampType:
		date, err := parseDate(words[0])
		return float64(date.UnixMilli()) / 1000, err
	case !shorthand.Applies(t): // a policy
		return oneLine(text), nil
	case isQuoted:
		return language.Literal(text), nil
	case language.IsVariable(words[0]): // its type is known only when the step runs
		return words[0], nil
	case !shorthand.IsList(t):
		return shorthand.Parse(unquoteShell(words[0]), t)
	}
	list := []any{}
	for i, word := range words {
		escapesSpace := strings.HasSuffix(word, `\`) && i < len(words)-1
		if escapesSpace || strings.HasSuffix(word, `\,`) {
			return nil, shorthand.ErrBackslash
		}
		entries, err := shorthand.Parse(unquoteShell(strings.TrimSuffix(word, ",")), t)
		if err != nil {
			return nil, err
		}
		list = append(list, entries.([]any)...)
	}
	return list, nil
}

// resolveInput returns the request's fields with the values of their variables. A variable that holds a string is
// shorthand for a list of one entry.
func (ra *requestAction) resolveInput(vars map[string]any) map[string]any {
	input := language.Resolve(ra.input, vars).(map[string]any)
	for name := range ra.shorthand {
		if text, isText := input[name].(string); isText && shorthand.IsList(fieldType(ra.operation, name)) {
			input[name] = []any{text}
		}
	}
	return input
}

// checkFieldVariables verifies that every variable in the request's fields is defined.
func (p *parser) checkFieldVariables(ra *requestAction) error {
	values := []any{ra.input}
	for _, words := range ra.shorthand {
		values = append(values, strings.Join(words, " "))
	}
	return p.checkVariables(values)
}
