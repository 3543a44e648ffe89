package kmsapi

import (
	"fmt"
	"reflect"
	"strings"
)

// member is a member of a structure, as the model describes it.
type member struct {
	name     string // in JSON, and of the field
	path     string // in messages: lowerCamelCase
	field    int
	required bool
	rule     constraint // of its value
	each     constraint // of each element, where it is a list
}

// structures are the structures of all requests and answers, and those inside them, by type; never changed.
var structures = readStructures()

func readStructures() map[reflect.Type][]member {
	all, rules := map[reflect.Type][]member{}, withPlainBytes(constraints)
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
				name: f.Name, path: strings.ToLower(f.Name[:1]) + f.Name[1:], field: f.Index[0],
				required: f.Tag.Get("required") != "", rule: rule, each: rules[rule.each],
			})
		}
		all[t] = members // before the types of its members, which may lead back here
		for f := range t.Fields() {
			add(f.Type)
		}
	}
	for i := range operations {
		add(operations[i].request)
		if operations[i].answer != nil {
			add(operations[i].answer)
		}
	}
	return all
}

// find returns the member with a name; nil: none.
func find(members []member, name string) *member {
	for i := range members {
		if members[i].name == name {
			return &members[i]
		}
	}
	return nil
}

// Member returns a member of a request or an answer by its name in the model, such as GrantTokens: its zero value where
// the structure has no member of that name and type. So what many operations have in common is asked for once, and holds
// for operations to come.
func Member[T any](of any, name string) (value T) {
	if v := field(of, name); v.IsValid() {
		if p, ok := v.Addr().Interface().(*T); ok {
			return *p
		}
	}
	return value
}

// Text returns the text of a member that is a string, a number, a boolean or a timestamp, empty where it is absent. It
// says no if the structure has no such member at all.
func Text(of any, name string) (text string, ok bool) {
	v := field(of, name)
	if !v.IsValid() || v.Kind() != reflect.Pointer || v.Type().Elem().Kind() == reflect.Struct {
		return "", false
	}
	if v.IsNil() {
		return "", true
	}
	return fmt.Sprint(v.Elem()), true
}

// field is the member of a structure that of points to; invalid: none.
func field(of any, name string) reflect.Value {
	if s := reflect.ValueOf(of); s.Kind() == reflect.Pointer && !s.IsNil() {
		if m := find(structures[s.Type().Elem()], name); m != nil {
			return s.Elem().Field(m.field)
		}
	}
	return reflect.Value{}
}
