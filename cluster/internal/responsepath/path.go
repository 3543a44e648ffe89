// Package responsepath checks the paths and expected values of a scenario against the types of the KMS API. A path
// that no response has, or a value that no field takes, would otherwise satisfy every "!=" and "absent" unnoticed.
//
// A canonical path is one that package jsonpath reads, such as KeyMetadata.EncryptionAlgorithms.0.
package responsepath

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const metadata = "KeyMetadata"

var (
	bracketIndex = regexp.MustCompile(`\[([0-9]+)\]`)
	blobType     = reflect.TypeFor[[]byte]()
)

// Canonical returns the canonical form of a path in the response of an operation. It turns [0] into .0, and adds
// "KeyMetadata." before a field of that structure.
func Canonical(operation, path string) string {
	response := responseType(operation)
	if typeAt(response, path) != nil { // a key of a map may contain brackets
		return path
	}
	path = bracketIndex.ReplaceAllString(path, ".$1")
	first, _, _ := strings.Cut(path, ".")
	if typeAt(response, metadata+"."+first) != nil {
		return metadata + "." + path
	}
	return path
}

// Check returns an error, which names the nearest field, if no response of the operation has the path.
func Check(operation, path string) error {
	response := responseType(operation)
	canonical := Canonical(operation, path)
	switch {
	case typeAt(response, canonical) != nil:
		return nil
	case response.NumField() == 0:
		return fmt.Errorf("%s never returns %s: its response has no fields", operation, path)
	}
	return fmt.Errorf("%s never returns %s; %s", operation, path, suggest(response, canonical))
}

// InAnyResponse reports whether the response of some operation has the path.
func InAnyResponse(path string) bool {
	for op := range kmsapi.Operations() {
		if typeAt(responseType(op.Name), Canonical(op.Name, path)) != nil {
			return true
		}
	}
	return false
}

// responseType returns the structure that an operation returns, which is empty if it has no output.
func responseType(operation string) reflect.Type {
	if op, ok := kmsapi.Lookup(operation); ok {
		if out := op.ReadOutput([]byte("{}")); out != nil {
			return reflect.TypeOf(out).Elem()
		}
	}
	return reflect.TypeFor[struct{}]()
}

// typeAt returns the type at a canonical path below t, or nil if there is no such path.
func typeAt(t reflect.Type, path string) reflect.Type {
	for name := range strings.SplitSeq(path, ".") {
		t = child(t, name)
		if t == nil {
			return nil
		}
	}
	return t
}

// child returns the type that one element of a path selects in t, or nil. It is never a pointer.
func child(t reflect.Type, name string) reflect.Type {
	switch t.Kind() {
	case reflect.Map:
		return t.Elem()
	case reflect.Slice:
		if name == "#" {
			return reflect.TypeFor[int]()
		}
		if i, err := strconv.Atoi(name); err == nil && i >= 0 && t != blobType {
			return t.Elem()
		}
	case reflect.Struct:
		field, ok := t.FieldByName(name)
		if ok && field.Type.Kind() == reflect.Pointer {
			return field.Type.Elem()
		}
		return field.Type
	}
	return nil
}

// suggest names the path that was probably meant: one that is spelled alike, or else one whose last field is, as
// when a level is missing. Failing that, it lists what can follow the valid part of the path.
func suggest(response reflect.Type, path string) string {
	all := pathsBelow(response)
	slices.SortStableFunc(all, func(a, b string) int { return strings.Count(a, ".") - strings.Count(b, ".") })
	var fields []string
	for _, p := range all {
		fields = append(fields, lastElement(p))
	}

	last := lastElement(path)
	endsAlike := func(field string) bool { return strings.HasSuffix(strings.ToLower(field), strings.ToLower(last)) }
	for _, i := range []int{
		slices.Index(all, typo.Nearest(path, all)),
		slices.Index(fields, last),
		slices.Index(fields, typo.Nearest(last, fields)),
		slices.IndexFunc(fields, endsAlike), // State for KeyState
	} {
		if i >= 0 && last != "" {
			return "did you mean " + all[i] + "?"
		}
	}
	return describeValidPrefix(response, path)
}

func lastElement(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }

// pathsBelow returns the path of every field below t. The index 0 stands for all elements of a list.
func pathsBelow(t reflect.Type) (paths []string) {
	for _, name := range childNames(t) {
		if t.Kind() == reflect.Struct {
			paths = append(paths, name)
		}
		for _, rest := range pathsBelow(child(t, name)) {
			paths = append(paths, name+"."+rest)
		}
	}
	return paths
}

// childNames returns the path elements that can follow a value of type t.
func childNames(t reflect.Type) (names []string) {
	switch {
	case t == blobType:
		return []string{"#"}
	case t.Kind() == reflect.Slice:
		return []string{"0", "#"}
	case t.Kind() == reflect.Struct:
		for field := range t.Fields() {
			names = append(names, field.Name)
		}
	}
	return names
}

// describeValidPrefix lists what can follow the longest valid prefix of a path.
func describeValidPrefix(t reflect.Type, path string) string {
	if child(t, metadata) != nil {
		path = metadata + "." + strings.TrimPrefix(path, metadata+".")
	}
	var valid []string
	for name := range strings.SplitSeq(path, ".") {
		next := child(t, name)
		if next == nil {
			break
		}
		t = next
		valid = append(valid, name)
	}

	prefix, names := strings.Join(valid, "."), strings.Join(childNames(t), ", ")
	switch {
	case prefix == "":
		return "its fields are " + names
	case names == "":
		return "did you mean " + prefix + "?"
	}
	return prefix + " can be followed by " + names
}
