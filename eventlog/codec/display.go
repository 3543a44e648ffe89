package codec

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// displayValue converts an event to a value that marshals as readable JSON: IDs and versions become
// strings, fields keep their declaration order, and zero fields are omitted.
func displayValue(v any) any { return displayReflected(reflect.ValueOf(v)) }

// displayReflected recursively converts v to a value that marshals as readable JSON. Byte slices
// become hexadecimal and Stringers become strings. Structs other than family.Version are shown field
// by field, even if they have a String method.
func displayReflected(v reflect.Value) any {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return displayReflected(v.Elem())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return hex.EncodeToString(v.Bytes())
		}
		list := []any{}
		for i := range v.Len() {
			list = append(list, displayReflected(v.Index(i)))
		}
		return list
	}
	if version, ok := v.Interface().(family.Version); ok {
		return version.String()
	}
	if v.Kind() == reflect.Struct {
		return fieldsOf(v)
	}
	if s, ok := v.Interface().(fmt.Stringer); ok {
		return s.String()
	}
	return v.Interface()
}

// object is a JSON object that preserves field order.
type object []objectField

type objectField struct {
	name  string
	value any
}

func fieldsOf(v reflect.Value) object {
	o := object{}
	for i := range v.NumField() {
		f := v.Type().Field(i)
		if f.IsExported() && !v.Field(i).IsZero() {
			o = append(o, objectField{lowerFirst(f.Name), displayReflected(v.Field(i))})
		}
	}
	return o
}

// lowerFirst converts a Go field name to a JSON key: KeyID becomes keyID, and SV becomes sv.
func lowerFirst(name string) string {
	if name == strings.ToUpper(name) {
		return strings.ToLower(name)
	}
	return strings.ToLower(name[:1]) + name[1:]
}

// MarshalJSON implements json.Marshaler.
func (o object) MarshalJSON() ([]byte, error) {
	b := []byte{'{'}
	for i, m := range o {
		if i > 0 {
			b = append(b, ',')
		}
		value, err := json.Marshal(m.value)
		if err != nil {
			return nil, err
		}
		b = append(append(append(b, '"'), m.name...), '"', ':')
		b = append(b, value...)
	}
	return append(b, '}'), nil
}
