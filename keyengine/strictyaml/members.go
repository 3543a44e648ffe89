package strictyaml

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/typo"
)

// Members says what reads each member of a mapping.
type Members map[string]func(*yaml.Node)

// Resolve follows an alias.
func Resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// Null says whether a node is a member without a value.
func Null(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// Fields reads a mapping that has no other members than these.
func (r *Reader) Fields(n *yaml.Node, what string, known Members) {
	n = Resolve(n)
	if n.Kind != yaml.MappingNode {
		r.Fail(n, "%s must have members, each as NAME: VALUE with a space behind the colon", what)
		return
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content) && !r.stopped(); i += 2 {
		name, value := n.Content[i], Resolve(n.Content[i+1])
		read, ok := known[name.Value]
		switch {
		case !ok:
			r.Fail(name, "%s has no member %.40q%s; it has %s", what, name.Value, meant(name.Value, known), strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		case seen[name.Value]:
			r.Fail(name, "%s is there twice", name.Value)
		case !Null(value):
			read(value)
		}
		seen[name.Value] = true
	}
}

// meant suggests the member that an unknown name may be a misspelling of.
func meant(name string, known Members) string {
	if near := typo.Nearest(name, slices.Sorted(maps.Keys(known))); near != "" {
		return " (did you mean " + near + "?)"
	}
	return ""
}

// List reads the items of a list.
func (r *Reader) List(n *yaml.Node, what string, most int, read func(*yaml.Node)) {
	n = Resolve(n)
	switch {
	case Null(n):
	case n.Kind != yaml.SequenceNode:
		r.Fail(n, "%s must be a list", what)
	case len(n.Content) > most:
		r.Fail(n, "%s has %d items, at most %d", what, len(n.Content), most)
	default:
		for _, item := range n.Content {
			if r.stopped() {
				return
			}
			read(Resolve(item))
		}
	}
}

// Text returns a reader of one value, whatever type YAML takes it for: an account's number is a text, too.
func (r *Reader) Text(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.ScalarNode {
			r.Fail(n, "must be one value")
			return
		}
		*into = n.Value
	}
}

// Secret returns a reader of a text that must be exact. Word processors turn quotation marks into letters that YAML takes for a part of it.
func (r *Reader) Secret(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if first, _ := utf8.DecodeRuneInString(n.Value); n.Style == 0 && strings.ContainsRune("“”„‘’‚«»", first) {
			r.Fail(n, `%c is a letter to YAML, and no quotation mark: write "`, first)
			return
		}
		r.Text(into)(n)
	}
}

// Optional returns a reader of a text that may be absent.
func Optional[T ~string](r *Reader, into **T) func(*yaml.Node) {
	return func(n *yaml.Node) {
		var s string
		r.Text(&s)(n)
		*into = new(T(s))
	}
}

// Number returns a reader of a number.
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

// Bool returns a reader of true or false.
func (r *Reader) Bool(into *bool) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.ScalarNode || n.Tag != "!!bool" {
			r.Fail(n, "must be true or false")
			return
		}
		*into = n.Value == "true" || n.Value == "True" || n.Value == "TRUE"
	}
}

// Pairs returns a reader of a mapping of at most so many names and values.
func (r *Reader) Pairs(what string, most int, take func(n *yaml.Node, name, value string)) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.MappingNode || len(n.Content) > 2*most {
			r.Fail(n, "%s must be a mapping of at most %d %s", what, most, what)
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
