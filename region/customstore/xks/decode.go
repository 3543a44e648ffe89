package xks

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
)

// Decode parses an XKS message into v, a pointer to one of this package's structs. Field names and
// types must match the specification exactly, and required fields must be present. Unknown fields
// are ignored for forward compatibility.
func Decode(message []byte, v any) error {
	return decodeInto(message, reflect.ValueOf(v).Elem())
}

func decodeInto(message []byte, v reflect.Value) error {
	switch {
	case v.Kind() == reflect.Struct:
		var fields map[string]json.RawMessage // decoding into the struct would match names case-insensitively
		if err := json.Unmarshal(message, &fields); err != nil {
			return fmt.Errorf("not a JSON object: %w", err)
		}
		return decodeFields(fields, v)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		var elements []json.RawMessage
		if err := json.Unmarshal(message, &elements); err != nil {
			return err
		}
		v.Set(reflect.MakeSlice(v.Type(), len(elements), len(elements)))
		for i, element := range elements {
			if err := decodeInto(element, v.Index(i)); err != nil {
				return err
			}
		}
		return nil
	}
	return json.Unmarshal(message, v.Addr().Interface())
}

func decodeFields(fields map[string]json.RawMessage, v reflect.Value) error {
	for i := range v.NumField() {
		field := v.Type().Field(i)
		if field.Anonymous {
			if err := decodeFields(fields, v.Field(i)); err != nil {
				return err
			}
			continue
		}
		name, optional := strings.CutSuffix(field.Tag.Get("json"), ",omitempty")
		switch member := fields[name]; {
		case len(member) > 0 && string(member) != "null":
			if err := decodeInto(member, v.Field(i)); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		case !optional:
			return fmt.Errorf("missing required field %s", name)
		}
	}
	return nil
}
