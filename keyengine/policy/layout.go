package policy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Layout formats a policy as GetKeyPolicy returns it, with AWS's indentation and the original
// member order. Booleans, numbers and a list of one principal become strings, a missing Version is
// added, and the ARNs in deleted are replaced by their unique IDs. Invalid JSON is returned
// unchanged.
func Layout(text string, deleted map[string]string) string {
	root, err := parseJSON(text)
	if err != nil {
		return text
	}
	f := formatter{deleted: deleted}
	f.writeValue(withVersion(root), "\n")
	return f.String()
}

// withVersion adds the default Version to a policy that has none.
func withVersion(root any) any {
	o, _ := root.(object)
	has := func(name string) bool {
		return slices.ContainsFunc(o, func(m member) bool { return m.name == name })
	}
	if has("Version") || !has("Statement") {
		return root
	}
	return append(object{{name: "Version", value: defaultVersion}}, o...)
}

// formatter builds the output of Layout.
type formatter struct {
	strings.Builder
	deleted map[string]string // unique IDs of deleted principals, by ARN
}

// writeValue writes a JSON value, starting each new line with margin. Lists add no line breaks.
func (out *formatter) writeValue(v any, margin string) {
	switch v := v.(type) {
	case object:
		out.writeObject(v, margin)
	case []any:
		out.writeList(v, margin)
	case bool, json.Number: // valid only as condition values, which IAM stores as strings
		out.writeValue(fmt.Sprint(v), margin)
	default:
		out.writeScalar(v)
	}
}

// writeObject writes each member on its own line, indented beyond margin.
func (out *formatter) writeObject(o object, margin string) {
	if len(o) == 0 {
		out.WriteString("{ }")
		return
	}
	before, inside := "{", margin+"  "
	for _, m := range o {
		if m.name == "Principal" || m.name == "NotPrincipal" {
			out.principals(m.value)
		}
		out.WriteString(before + inside)
		out.writeValue(m.name, "")
		out.WriteString(" : ")
		out.writeValue(m.value, inside)
		before = ","
	}
	out.WriteString(margin + "}")
}

func (out *formatter) writeList(list []any, margin string) {
	if len(list) == 0 {
		out.WriteString("[ ]")
		return
	}
	before := "[ "
	for _, item := range list {
		out.WriteString(before)
		out.writeValue(item, margin)
		before = ", "
	}
	out.WriteString(" ]")
}

// writeScalar writes a string or null.
func (out *formatter) writeScalar(v any) {
	var plain strings.Builder
	e := json.NewEncoder(&plain)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // encoding a JSON scalar cannot fail
	for _, r := range strings.TrimSuffix(plain.String(), "\n") {
		if r <= unicode.MaxLatin1 {
			out.WriteRune(r)
			continue
		}
		// Write the character as a \u escape. PutKeyPolicy accepts only Latin-1 text, so it
		// would reject the output otherwise.
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(out, `\u%04x`, unit)
		}
	}
}

// principals rewrites a Principal element in place: deleted principals become unique IDs, and
// single-element lists become strings.
func (out *formatter) principals(v any) {
	typed, _ := v.(object)
	for i, m := range typed {
		list, ok := m.value.([]any)
		if !ok {
			list = []any{m.value}
		}
		for j := range list {
			if name, _ := list[j].(string); out.deleted[name] != "" {
				list[j] = out.deleted[name]
			}
		}
		typed[i].value = any(list)
		if len(list) == 1 {
			typed[i].value = list[0]
		}
	}
}
