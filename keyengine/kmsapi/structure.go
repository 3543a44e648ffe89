package kmsapi

import (
	"fmt"
	"reflect"
	"strings"
)

// member describes one field of a structure in the service model.
type member struct {
	name     string // JSON key and Go field name
	path     string // lowerCamelCase name for validation errors
	field    int
	required bool
	rule     constraint // constraint on the field's value
	each     constraint // constraint on each element, for list fields
}

// structures maps every request, response and nested structure type to its fields. It is read-only.
var structures = readStructures()

// readStructures returns the fields and validation rules of every struct type in a request or response.
// A field's shape tag names its type in AWS's service model, which determines its constraints.
func readStructures() map[reflect.Type][]member {
	all := map[reflect.Type][]member{}
	rules := withPlainBytes(constraints) // by shape name, with lookup tables that speed up simple patterns
	var add func(t reflect.Type)
	add = func(t reflect.Type) {
		for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
			t = t.Elem()
		}
		if _, known := all[t]; known || t.Kind() != reflect.Struct {
			return
		}
		var members []member
		for f := range t.Fields() {
			rule := rules[f.Tag.Get("shape")]
			members = append(members, member{
				name:     f.Name,
				path:     strings.ToLower(f.Name[:1]) + f.Name[1:], // as spelled in validation errors
				field:    f.Index[0],
				required: f.Tag.Get("required") != "",
				rule:     rule,
				each:     rules[rule.each], // for the elements of a list
			})
		}
		all[t] = members // register before recursing, in case the types form a cycle
		for f := range t.Fields() {
			add(f.Type)
		}
	}
	for i := range operations {
		add(operations[i].request)
		if operations[i].response != nil {
			add(operations[i].response)
		}
	}
	return all
}

// find returns the member with the given name, or nil.
func find(members []member, name string) *member {
	for i := range members {
		if members[i].name == name {
			return &members[i]
		}
	}
	return nil
}

// Member returns the named field of a request or response, such as GrantTokens, or the zero value
// if there is no field of that name and type. It lets callers handle a field that many operations
// share, including future ones, in one place.
func Member[T any](structure any, name string) (value T) {
	if v := field(structure, name); v.IsValid() {
		if p, ok := v.Addr().Interface().(*T); ok {
			return *p
		}
	}
	return value
}

// Text formats the named string, number, boolean or timestamp field of a request or response. It
// returns "" if the field is unset, and false if the structure has no such scalar field.
func Text(structure any, name string) (text string, ok bool) {
	v := field(structure, name)
	if !v.IsValid() || v.Kind() != reflect.Pointer || v.Type().Elem().Kind() == reflect.Struct {
		return "", false
	}
	if v.IsNil() {
		return "", true
	}
	return fmt.Sprint(v.Elem()), true
}

// field returns the named field of the structure that ptr points to, or the zero Value if there is
// none.
func field(ptr any, name string) reflect.Value {
	if s := reflect.ValueOf(ptr); s.Kind() == reflect.Pointer && !s.IsNil() {
		if m := find(structures[s.Type().Elem()], name); m != nil {
			return s.Elem().Field(m.field)
		}
	}
	return reflect.Value{}
}
