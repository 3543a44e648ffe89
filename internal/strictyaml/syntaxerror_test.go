package strictyaml_test

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
)

// read parses a YAML file with the fields name, note and list.
func read(text string) (name, note string, list []string, err error) {
	r := new(strictyaml.Reader)
	root, err := r.Open([]byte(text), 1<<20)
	if err != nil {
		return "", "", nil, err
	}
	r.Fields(root, "the file", strictyaml.Members{"name": r.Text(&name), "note": r.Secret(&note), "list": func(n *yaml.Node) {
		r.List(n, "list", 10, func(n *yaml.Node) { list = append(list, n.Value) })
	}})
	return name, note, list, r.Err()
}

// TestEquivalentEncodings checks that files that differ only in whitespace, escapes or line endings
// parse identically.
func TestEquivalentEncodings(t *testing.T) {
	for how, text := range map[string]string{
		"plain":                    "name: a b\nnote: \"🚀\"   # c\nlist:\n  - x\n  - y\n",
		"no-break spaces":          "name:\u00a0a b\nnote:\u00a0\u00a0\"🚀\"\u00a0  # c\nlist:\n\u00a0\u00a0-\u00a0x\n\u00a0 - y\u00a0\n",
		"tabs":                     "name:\ta b\nnote: \"🚀\"\t# c\nlist:\n\t- x\n\t- y\n",
		"JSON of Python":           "{\n \"name\": \"a b\",\n \"note\": \"\\ud83d\\ude80\",\n \"list\": [\n  \"x\",\n  \"y\"\n ]\n}",
		"JSON with tabs":           "{\n\t\"name\": \"a b\",\n\t\"note\": \"🚀\",\n\t\"list\": [\"x\", \"y\"]\n}\n",
		"trailing commas":          "{\"name\": \"a b\", \"note\": \"🚀\", \"list\": [\"x\", \"y\",],}\n",
		"Windows and a code fence": "\ufeff```yaml\r\nname: a b\r\nnote: 🚀\r\nlist: [x, y]\r\n```\r\n",
	} {
		name, note, list, err := read(text)
		if err != nil {
			t.Fatalf("%s: read: %v", how, err)
		}
		if name != "a b" {
			t.Errorf("%s: name = %q, want %q", how, name, "a b")
		}
		if note != "🚀" {
			t.Errorf("%s: note = %q, want %q", how, note, "🚀")
		}
		if strings.Join(list, "") != "xy" {
			t.Errorf("%s: joined list = %q, want xy", how, strings.Join(list, ""))
		}
	}
	if name, note, _, err := read("name: \"a:\u00a0b\"\nnote: 10\u00a0km \\\\ud83d\\ude80\n"); err != nil || name != "a:\u00a0b" || note != "10\u00a0km \\\\ud83d\\ude80" {
		t.Errorf("scalar content changed: %q %q %v", name, note, err)
	}
}

// TestSyntaxErrors checks that each YAML syntax error names the line, the cause and the fix.
func TestSyntaxErrors(t *testing.T) {
	for text, want := range map[string]string{
		"list:\n  - x\n\t- y\n":         "line 3: indented with a tab: use spaces, as in the surrounding lines",
		"name:a\nnote: b\n":             "line 1: add a space after the colon that follows name",
		"name:a":                        "line 1: the file must be a mapping of NAME: VALUE pairs, with a space after each colon",
		"name: b\nnote: @c\n":           "line 2: quote the value of note, because it starts with a reserved character",
		"name: b: c\n":                  "line 1: quote the value of name, because it contains a colon",
		"name: \"b\nnote: d\n":          "line 1: missing closing quotation mark in the value of name",
		"name: 'it's'\n":                "line 1: double the apostrophe in the value of name, or use double quotation marks",
		"name: a\nlist: [x, y\nnote: b": "line 2: unclosed bracket in the value of list, or a missing comma",
		"note: “a”\n":                   "line 1: YAML does not treat “ as a quotation mark: use \"",
		"name: a\n   note: b\n":         "line 2: invalid YAML on this or the next line (mapping values are not allowed in this context): use NAME: VALUE, and indent sibling entries equally",
		"name: a\nnote: zo\xeb":         "line 2: invalid UTF-8: save the file with UTF-8 encoding",
	} {
		if _, _, _, err := read(text); err == nil || err.Error() != want {
			t.Errorf("%q: %v\nwant %s", text, err, want)
		}
	}
}
