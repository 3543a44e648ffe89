package language

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Fields parses the leading Field=value words of a request into input and returns the remaining
// words. An unknown operation or field is an error.
func Fields(operation string, input map[string]any, words []string) (rest []string, err error) {
	op, ok := kmsapi.Lookup(operation)
	if !ok {
		return nil, Unknown("operation", operation, operations())
	}
	t := reflect.TypeOf(op.New()).Elem()
	fields := fieldsOf(t)
	for ; len(words) > 0; words = words[1:] {
		name, value, ok := strings.Cut(words[0], "=")
		switch {
		case !ok:
			return words, nil
		case !slices.Contains(fields, name):
			return nil, Unknown("field of "+operation, name, fields)
		}
		input[name] = Literal(value)
		field, _ := t.FieldByName(name)
		wantsText := field.Type.Kind() == reflect.Pointer && field.Type.Elem().Kind() == reflect.String
		if _, isText := input[name].(string); wantsText && !isText {
			input[name] = value // keep the raw text for a string field, such as a JSON policy or a numeric description
		}
	}
	return nil, nil
}

func operations() (names []string) {
	for op := range kmsapi.Operations() {
		names = append(names, op.Name)
	}
	return names
}

// ErrorCodes returns all KMS API error codes, sorted.
func ErrorCodes() []string { return slices.Clone(errorCodes()) }

// errorCodes builds the list once, because the parsers look up every expected error in it.
var errorCodes = sync.OnceValue(func() []string {
	codes := []string{
		kmsapi.ValidationException,
		kmsapi.ThrottlingException,
		kmsapi.AccessDeniedException,
		kmsapi.KMSInternalException,
		kmsapi.SerializationException,
		"NotAuthorizedException", // not in the API model; returned for AWS managed aliases
	}
	for op := range kmsapi.Operations() {
		codes = append(codes, op.Errors...)
	}
	slices.Sort(codes)
	return slices.Compact(codes)
})

// fieldsOf returns the exported field names of a request struct.
func fieldsOf(t reflect.Type) (names []string) {
	for f := range t.Fields() {
		if f.IsExported() {
			names = append(names, f.Name)
		}
	}
	return names
}
