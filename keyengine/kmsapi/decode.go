package kmsapi

import (
	"encoding/base64"
	"reflect"
	"strconv"
)

// decode decodes a request body. An empty one stands for no members, as some clients send it.
func decode(body []byte, into Input) error {
	if len(body) == 0 {
		return nil
	}
	r := reader{data: body}
	r.structure(reflect.ValueOf(into).Elem())
	if r.end(); r.fault != nil {
		return r.fault
	}
	return nil
}

// structure reads the members of a structure that the model knows, and skips all others.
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

// member reads the value of a member. null is the same as absence.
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

// value reads a value that is there. Elements of lists and values of maps have no way to be absent, so null is
// refused there.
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
	case reflect.Int64:
		into.SetInt(int64(r.timestamp()))
	case reflect.Bool:
		into.SetBool(r.boolean())
	case reflect.Map:
		into.Set(reflect.ValueOf(r.texts()))
	case reflect.Slice:
		if into.Type().Elem().Kind() == reflect.Uint8 {
			into.SetBytes(r.blob())
			return
		}
		into.Set(reflect.MakeSlice(into.Type(), 0, 0))
		if !r.array(func() {
			n := into.Len()
			into.Grow(1)
			into.SetLen(n + 1)
			r.value(into.Index(n))
		}) {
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
		r.fail("%s is not an integer of 32 bits", bounded(number))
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
		r.fail("%s is not a timestamp in seconds", bounded(number))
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

// blob never returns nil for a blob that is there, even if it is empty.
func (r *reader) blob() []byte {
	s, ok := r.text()
	if !ok {
		r.wrongType("a base64 string")
		return nil
	}
	blob := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	// The decoder skips line breaks, which is harmless, and refuses all other strangers.
	n, err := base64.StdEncoding.Decode(blob, s)
	if err != nil {
		r.fail("a blob is not base64")
	}
	return blob[:n]
}

func (r *reader) texts() map[string]string {
	values := map[string]string{}
	if !r.object(func(r *reader, name []byte) { values[string(name)] = r.scalar() }) {
		r.wrongType("a map")
	}
	return values
}

// scalar reads a value of a map of strings. The service takes numbers and booleans for their text.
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
