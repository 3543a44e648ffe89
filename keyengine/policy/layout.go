package policy

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Layout returns the text of a policy as GetKeyPolicy shows it: the members that were put, in their order, with line breaks and
// indentation of AWS's own. A list of one principal becomes a string, and principals that are gone their unique ids. What is
// no JSON stays as it is.
func Layout(text string, gone map[string]string) string {
	root, err := parseJSON(text)
	if err != nil {
		return text
	}
	l := layout{gone: gone}
	l.lay(root, "\n")
	return l.String()
}

// layout is a text in the making.
type layout struct {
	strings.Builder
	gone map[string]string // unique ids of principals by their ARNs
}

// lay writes a value whose lines begin with margin. Lists share the lines of what they hold.
func (out *layout) lay(v any, margin string) {
	switch v := v.(type) {
	case object:
		before, inside := "{", margin+"  "
		for _, m := range v {
			if m.name == "Principal" || m.name == "NotPrincipal" {
				out.principals(m.value)
			}
			out.WriteString(before + inside)
			out.lay(m.name, "")
			out.WriteString(" : ")
			out.lay(m.value, inside)
			before = ","
		}
		if len(v) == 0 {
			out.WriteString("{ }")
			return
		}
		out.WriteString(margin + "}")
	case []any:
		before := "[ "
		for _, item := range v {
			out.WriteString(before)
			out.lay(item, margin)
			before = ", "
		}
		if len(v) == 0 {
			out.WriteString("[")
		}
		out.WriteString(" ]")
	default:
		var plain strings.Builder
		e := json.NewEncoder(&plain)
		e.SetEscapeHTML(false)
		_ = e.Encode(v) // a string, a number, a boolean or nothing: it always encodes
		for _, r := range strings.TrimSuffix(plain.String(), "\n") {
			if r <= unicode.MaxLatin1 {
				out.WriteRune(r)
				continue
			}
			// The service model restricts policy text to Latin-1, so PutKeyPolicy would reject
			// the literal character.
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(out, `\u%04x`, unit)
			}
		}
	}
}

// principals gives those of a statement their ids, and takes one that stands alone out of its list.
func (out *layout) principals(v any) {
	typed, _ := v.(object)
	for i, m := range typed {
		list, ok := m.value.([]any)
		if !ok {
			list = []any{m.value}
		}
		for j := range list {
			if name, _ := list[j].(string); out.gone[name] != "" {
				list[j] = out.gone[name]
			}
		}
		if typed[i].value = any(list); len(list) == 1 {
			typed[i].value = list[0]
		}
	}
}
