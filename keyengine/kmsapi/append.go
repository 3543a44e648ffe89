package kmsapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
)

// Append appends the JSON encoding of a request or response to b. The output matches encoding/json
// with HTML escaping off, at about a fifth of the cost. Append reports false unless the value is a
// pointer to a structure of the service model.
func Append(b []byte, value any) (_ []byte, ok bool) {
	v := reflect.ValueOf(value)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		return b, false
	}
	if _, known := structures[v.Type().Elem()]; !known {
		return b, false
	}
	return appendStructure(b, v.Elem()), true
}

func appendStructure(b []byte, v reflect.Value) []byte {
	b = append(b, '{')
	empty := len(b)
	for _, m := range structures[v.Type()] {
		f := v.Field(m.field)
		if f.IsNil() {
			continue
		}
		if len(b) > empty {
			b = append(b, ',')
		}
		b = append(append(append(b, '"'), m.name...), '"', ':')
		b = appendValue(b, f)
	}
	return append(b, '}')
}

// appendValue appends the JSON encoding of a field or list element. It panics on a kind that the
// service model does not use.
func appendValue(b []byte, v reflect.Value) []byte {
	switch v.Kind() {
	case reflect.Pointer:
		return appendValue(b, v.Elem())
	case reflect.Struct:
		return appendStructure(b, v)
	case reflect.String:
		return appendString(b, v.String())
	case reflect.Bool:
		return strconv.AppendBool(b, v.Bool())
	case reflect.Int32:
		return strconv.AppendInt(b, v.Int(), 10)
	case reflect.Int64: // the service model's only int64 type is Timestamp
		return Timestamp(v.Int()).append(b)
	case reflect.Map:
		return appendStringMap(b, v.Interface().(map[string]string))
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			b = append(b, '"')
			b = base64.StdEncoding.AppendEncode(b, v.Bytes())
			return append(b, '"')
		}
		return appendList(b, v)
	}
	panic("kmsapi: cannot encode unsupported type " + v.Type().String())
}

// appendStringMap appends texts as a JSON object with sorted names.
func appendStringMap(b []byte, texts map[string]string) []byte {
	b = append(b, '{')
	for i, name := range slices.Sorted(maps.Keys(texts)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendString(b, name)
		b = append(b, ':')
		b = appendString(b, texts[name])
	}
	return append(b, '}')
}

// appendList appends the slice v as a JSON array.
func appendList(b []byte, v reflect.Value) []byte {
	b = append(b, '[')
	begin := len(b)
	for i := range v.Len() {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendValue(b, v.Index(i))
		if i == 0 { // preallocate, assuming that the other elements are similar in size
			b = slices.Grow(b, (len(b)-begin+8)*v.Len())
		}
	}
	return append(b, ']')
}

// appendString appends s as a JSON string, with a fast path for ASCII that needs no escaping.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			var quoted bytes.Buffer
			e := json.NewEncoder(&quoted)
			e.SetEscapeHTML(false)
			if err := e.Encode(s); err != nil {
				panic(err) // encoding a string cannot fail
			}
			return append(b, bytes.TrimSuffix(quoted.Bytes(), []byte("\n"))...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}
