package testkit

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// CheckFieldsAreUsed fails the test if view ignores a field of T, so that a new field cannot be forgotten.
// It changes each exported field of a sample in turn, and requires view's result to change too.
//
// The sample has a value in every field, and one element in every slice and map. If prepare is not nil,
// it adjusts the sample first. ignored gives the reason for each field that view may ignore, by a path
// such as "Shared.Version", which also covers the fields below it.
func CheckFieldsAreUsed[T any](t testing.TB, prepare func(*T), view func(*T) any, ignored map[string]string) {
	t.Helper()
	newSample := func() (*T, map[string]reflect.Value) {
		sample := new(T)
		fill(reflect.ValueOf(sample).Elem())
		if prepare != nil {
			prepare(sample)
		}
		fields := map[string]reflect.Value{}
		collectLeaves(reflect.ValueOf(sample).Elem(), "", fields)
		return sample, fields
	}
	sample, fields := newSample()
	original := view(sample)
	unneeded := maps.Clone(ignored)
	for _, path := range slices.Sorted(maps.Keys(fields)) {
		changed, fields := newSample()
		change(fields[path])
		if !reflect.DeepEqual(view(changed), original) {
			continue
		}
		listed := closestListed(path, ignored)
		if listed == "" {
			t.Errorf("%s is ignored: use it, or give the reason in this test", path)
		}
		delete(unneeded, listed)
	}
	for path := range unneeded {
		t.Errorf("%s is listed as ignored, but is used or no longer exists", path)
	}
}

// closestListed returns path or its closest parent that is a key of listed, or else "".
func closestListed(path string, listed map[string]string) string {
	for listed[path] == "" {
		dot := strings.LastIndex(path, ".")
		if dot < 0 {
			return ""
		}
		path = path[:dot]
	}
	return path
}

// fill allocates everything below v, and sets each string and number. Booleans stay false.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value)
			}
		}
	case reflect.Bool:
	default:
		change(v)
	}
}

// collectLeaves adds the values below v that contain no further fields to leaves, by their paths.
func collectLeaves(v reflect.Value, path string, leaves map[string]reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		collectLeaves(v.Elem(), path, leaves)
	case v.Kind() == reflect.Slice && v.Len() > 0:
		collectLeaves(v.Index(0), path, leaves)
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				collectLeaves(value, strings.TrimPrefix(path+"."+field.Name, "."), leaves)
			}
		}
	default:
		leaves[path] = v
	}
}

// change gives v another value.
func change(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.Kind() == reflect.String:
		v.SetString(v.String() + "x")
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	case v.Kind() == reflect.Array:
		change(v.Index(0))
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value)
		if v.Len() > 0 {
			change(value)
		}
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Pointer || v.Kind() == reflect.Slice: // nil or empty
		fill(v)
	default:
		panic("testkit: cannot change a field of type " + v.Type().String())
	}
}
