package kmsapi

import (
	"encoding/base64"
	"reflect"
	"strconv"
)

// decode decodes a JSON request body. An empty body, which some clients send, is treated as {}.
func decode(body []byte, into Input) error {
	if len(body) == 0 {
		return nil
	}
	r := reader{data: body}
	r.structure(reflect.ValueOf(into).Elem())
	r.end()
	if r.err != nil {
		return r.err
	}
	return nil
}

// structure decodes a JSON object into a struct, skipping unknown fields.
func (r *reader) structure(into reflect.Value) {
	known := structures[into.Type()]
	if !r.object(func(r *reader, name []byte) {
		if m := find(known, string(name)); m != nil {
			r.member(into.Field(m.field))
		} else {
			r.skip()
		}
	}) {
		r.wrongType("a structure")
	}
}

// member decodes one struct field, treating null as absent.
func (r *reader) member(into reflect.Value) {
	if r.null() {
		into.SetZero()
		return
	}
	if into.Kind() == reflect.Pointer {
		into.Set(reflect.New(into.Type().Elem()))
		into = into.Elem()
	}
	r.value(into)
}

// value decodes the next JSON value according to the type of into, and records any error in r. It
// rejects null: the caller handles null struct fields, and list elements and map values cannot be
// absent.
func (r *reader) value(into reflect.Value) {
	switch into.Kind() {
	case reflect.Struct:
		r.structure(into)
	case reflect.String:
		s, ok := r.text()
		if !ok {
			r.wrongType("a string")
		}
		into.SetString(string(s))
	case reflect.Int32:
		into.SetInt(r.integer())
	case reflect.Int64: // the service model's only int64 type is Timestamp
		into.SetInt(int64(r.timestamp()))
	case reflect.Bool:
		into.SetBool(r.boolean())
	case reflect.Map:
		into.Set(reflect.ValueOf(r.stringMap()))
	case reflect.Slice:
		if into.Type().Elem().Kind() == reflect.Uint8 {
			into.SetBytes(r.blob())
			return
		}
		into.Set(reflect.MakeSlice(into.Type(), 0, 0)) // not nil, which would mean absent
		isList := r.array(func() {
			n := into.Len()
			into.Grow(1)
			into.SetLen(n + 1)
			r.value(into.Index(n))
		})
		if !isList {
			r.wrongType("a list")
		}
	}
}

func (r *reader) integer() int64 {
	number, ok := r.number()
	if !ok {
		r.wrongType("an integer")
		return 0
	}
	n, err := strconv.ParseInt(number, 10, 32)
	if err != nil {
		r.fail("%s is not an integer of 32 bits", excerpt(number))
	}
	return n
}

func (r *reader) timestamp() Timestamp {
	number, ok := r.number()
	if !ok {
		r.wrongType("a timestamp in seconds")
		return 0
	}
	t, ok := parseTimestamp(number)
	if !ok {
		r.fail("%s is not a timestamp in seconds", excerpt(number))
	}
	return t
}

func (r *reader) boolean() bool {
	if r.literal("true") {
		return true
	}
	if !r.literal("false") {
		r.wrongType("a boolean")
	}
	return false
}

// blob decodes a base64 string. An empty string yields an empty, non-nil slice.
func (r *reader) blob() []byte {
	s, ok := r.text()
	if !ok {
		r.wrongType("a base64 string")
		return nil
	}
	blob := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	// The base64 decoder ignores line breaks, which is harmless, and rejects other invalid
	// characters.
	n, err := base64.StdEncoding.Decode(blob, s)
	if err != nil {
		r.fail("a blob is not base64")
	}
	return blob[:n]
}

func (r *reader) stringMap() map[string]string {
	values := map[string]string{}
	if !r.object(func(r *reader, name []byte) { values[string(name)] = r.scalar() }) {
		r.wrongType("a map")
	}
	return values
}

// scalar decodes a value of a string map. Like AWS, it converts numbers and booleans to their text.
func (r *reader) scalar() string {
	switch r.peek() {
	case 't', 'f':
		for _, word := range []string{"true", "false"} {
			if r.literal(word) {
				return word
			}
		}
	case '-', '0', '1', '2', '3', '4', '5', '6', '7', '8', '9':
		number, _ := r.number()
		return number
	}
	s, ok := r.text()
	if !ok {
		r.wrongType("a string")
	}
	return string(s)
}
