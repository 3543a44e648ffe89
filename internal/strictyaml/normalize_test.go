package strictyaml

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func decodeValue(file string) (v any, err error) {
	text, err := Decode([]byte(file))
	if err == nil {
		err = yaml.Unmarshal([]byte(text), &v)
	}
	return v, err
}

// TestDecodePreservesScalars encodes random strings in every scalar style, and checks that Decode
// does not change what the parser reads.
func TestDecodePreservesScalars(t *testing.T) {
	pieces := []string{"a", "b", " ", " ", "\u00a0", "\u202f", "\n", "\t", `\ud83d\ude80`, `\`, `"`, "'", ":", "#", "-", ",", "[", "}", "|", "&", "?"}
	styles := []yaml.Style{0, yaml.DoubleQuotedStyle, yaml.SingleQuotedStyle, yaml.LiteralStyle, yaml.FoldedStyle}
	random := rand.New(rand.NewPCG(1, 2))
	scalar := func() *yaml.Node {
		n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Style: styles[random.IntN(len(styles))]}
		for range random.IntN(8) {
			n.Value += pieces[random.IntN(len(pieces))]
		}
		if n.Style == 0 { // no-break spaces count as spaces around an unquoted scalar, after ":" and before "#"
			n.Value = "x" + strings.NewReplacer("#", "x#", ":", ":x").Replace(n.Value) + "x"
		}
		return n
	}
	compared := 0
	for range 3000 {
		file, err := yaml.Marshal(map[string]any{"a": scalar(), "b": []any{scalar(), map[string]any{"c": scalar(), "d": scalar()}}})
		var want any
		if err != nil || yaml.Unmarshal(file, &want) != nil {
			continue // the library cannot read some of its own block scalars
		}
		compared++
		if got, err := decodeValue(string(file)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%q: got %q, %v; want %q", file, got, err, want)
		}
	}
	if compared < 2000 {
		t.Errorf("only %d documents were compared", compared)
	}
}

func TestDecodeRepairsPastedFiles(t *testing.T) {
	for _, test := range []struct{ pasted, want string }{ // _ is a no-break space
		{"a:\n__b:_|\n____x_y\n______z\n\n____w\n__c:_d_#_e\n", "a: {b: \"x_y\\n  z\\n\\nw\\n\", c: d}"},
		{"a:\n_ b: |\n_ _ x\n_ c: 'y\n_ _ z'\n", `a: {b: "x\n", c: y z}`},
		{"a:_|\n__x\nb:_[c_,_d_]\n", `{a: "x\n", b: [c, d]}`},
		{"---\na:_&n_x\nb:_*n\n", "{a: x, b: x}"},
		{"{\n__\"a\":_[\n____1,\n____2\n__]\n}", "a: [1, 2]"},
		{"a: x\n  'y\nb:_\"\\ud83d\\ude80 \\ud83d\\ude80\"\n", `{a: "x 'y", b: 🚀 🚀}`},
		{"a:b_c: d\n-e_f: g\n", `{"a:b_c": d, "-e_f": g}`}, // without a blank after them, : and - are text
		{"a: [b:'c_d,_e]\nf:_g\n", `{a: ["b:'c_d", e], f: g}`},
		{"a: \"x\n  _y\"\nb: x\n  _y\n", `{a: "x _y", b: "x _y"}`},
	} {
		var want any
		if err := yaml.Unmarshal([]byte(strings.ReplaceAll(test.want, "_", "\u00a0")), &want); err != nil {
			t.Fatal(err)
		}
		if got, err := decodeValue(strings.ReplaceAll(test.pasted, "_", "\u00a0")); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %q, %v; want %q", test.pasted, got, err, want)
		}
	}
}

func FuzzOpen(f *testing.F) {
	f.Add("a: &a {b: [1, \"\\ud83d\\ude80\"]}\nc:\u00a0{<<: *a}\nd: |2\n  \u00a0x\n")
	f.Add("a: &a [*a]")
	f.Fuzz(func(t *testing.T, file string) {
		r := new(Reader)
		root, err := r.Open([]byte(file), 1<<16)
		if err != nil {
			return
		}
		var text string
		if r.JSON("the file", &text)(root); r.Err() == nil && text == "" {
			t.Errorf("%q: neither a document nor an error", file)
		}
	})
}
