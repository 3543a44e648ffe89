package strictyaml

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/typo"
)

// Members maps each allowed field name of a YAML mapping to the callback that parses its value.
type Members map[string]func(*yaml.Node)

// Resolve returns the target of a YAML alias, or n itself if n is not an alias.
func Resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// Null reports whether n is YAML null, such as a field without a value.
func Null(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// Fields parses a YAML mapping, calling the callback in known for each non-null field. It records
// an error for unknown and duplicate fields. label describes the mapping in errors.
func (r *Reader) Fields(n *yaml.Node, label string, known Members) {
	n = Resolve(n)
	if n.Kind != yaml.MappingNode {
		r.Fail(n, "%s must be a mapping of NAME: VALUE pairs, with a space after each colon", label)
		return
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content) && !r.stopped(); i += 2 {
		name, value := n.Content[i], Resolve(n.Content[i+1])
		read, ok := known[name.Value]
		switch {
		case !ok:
			valid := strings.Join(slices.Sorted(maps.Keys(known)), ", ")
			r.Fail(name,
				"%s has no field %.40q%s; valid fields: %s", label, name.Value, suggestion(name.Value, known), valid)
		case seen[name.Value]:
			r.Fail(name, "duplicate field %s", name.Value)
		case !Null(value):
			read(value)
		}
		seen[name.Value] = true
	}
}

// suggestion returns a "did you mean" hint for an unknown field name, or "".
func suggestion(name string, known Members) string {
	if near := typo.Nearest(name, slices.Sorted(maps.Keys(known))); near != "" {
		return " (did you mean " + near + "?)"
	}
	return ""
}

// List calls read for each item of a YAML sequence that has at most limit items. Null counts as an
// empty list.
func (r *Reader) List(n *yaml.Node, label string, limit int, read func(*yaml.Node)) {
	n = Resolve(n)
	switch {
	case Null(n):
	case n.Kind != yaml.SequenceNode:
		r.Fail(n, "%s must be a list", label)
	case len(n.Content) > limit:
		r.Fail(n, "%s has %d items, over the limit of %d", label, len(n.Content), limit)
	default:
		for _, item := range n.Content {
			if r.stopped() {
				return
			}
			read(Resolve(item))
		}
	}
}

// Text returns a callback that stores any scalar as a string, so that unquoted account IDs keep
// their digits.
func (r *Reader) Text(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.ScalarNode {
			r.Fail(n, "must be a single value, not a list or mapping")
			return
		}
		*into = n.Value
	}
}

// Secret is like Text but rejects a value that starts with a typographic quotation mark. Word
// processors insert those, and YAML would treat them as part of the secret.
func (r *Reader) Secret(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if first, _ := utf8.DecodeRuneInString(n.Value); n.Style == 0 && strings.ContainsRune("“”„‘’‚«»", first) {
			r.Fail(n, `YAML does not treat %c as a quotation mark: use "`, first)
			return
		}
		r.Text(into)(n)
	}
}

// Optional returns a callback that stores a pointer to a string value. *into is unchanged if the
// field is absent.
func Optional[T ~string](r *Reader, into **T) func(*yaml.Node) {
	return func(n *yaml.Node) {
		var s string
		r.Text(&s)(n)
		*into = new(T(s))
	}
}

// Number returns a callback that parses a decimal 32-bit integer.
func (r *Reader) Number(into *int32) func(*yaml.Node) {
	return func(n *yaml.Node) {
		v, err := strconv.ParseInt(n.Value, 10, 32)
		if n.Kind != yaml.ScalarNode || err != nil {
			r.Fail(n, "must be a whole number")
			return
		}
		*into = int32(v)
	}
}

// Bool returns a callback that parses true or false.
func (r *Reader) Bool(into *bool) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.ScalarNode || n.Tag != "!!bool" {
			r.Fail(n, "must be true or false")
			return
		}
		*into = n.Value == "true" || n.Value == "True" || n.Value == "TRUE"
	}
}

// Pairs returns a callback that parses a string-to-string mapping of at most limit entries and
// calls take for each.
func (r *Reader) Pairs(label string, limit int, take func(n *yaml.Node, name, value string)) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.MappingNode || len(n.Content) > 2*limit {
			r.Fail(n, "%s must be a mapping of at most %d %s", label, limit, label)
			return
		}
		for i := 0; i+1 < len(n.Content) && !r.stopped(); i += 2 {
			var name, value string
			r.Text(&name)(Resolve(n.Content[i]))
			r.Text(&value)(Resolve(n.Content[i+1]))
			take(n.Content[i], name, value)
		}
	}
}
